# An upsert that waits for a row does not hold the secondary key through which it has found that row.

setup { CREATE TABLE member (id int PRIMARY KEY, email text UNIQUE, visits int); INSERT INTO member VALUES (1, 'a', 0); }
teardown { DROP TABLE member; }

session one
setup { BEGIN; }
step lock1	{ UPDATE member SET visits = visits + 1 WHERE id = 1; }
step upsert1	{ INSERT INTO member VALUES (2, 'a', 0) ON CONFLICT (email) DO UPDATE SET visits = member.visits + 10; }
step rename1	{ UPDATE member SET email = 'b' WHERE id = 1; }
step delete1	{ DELETE FROM member WHERE id = 1; }
step commit1	{ COMMIT; }
step abort1	{ ROLLBACK; }

session two
step upsert2	{ INSERT INTO member VALUES (3, 'a', 0) ON CONFLICT (email) DO UPDATE SET visits = member.visits + 100; }
step read2	{ SELECT * FROM member ORDER BY id; }

permutation lock1 upsert2 upsert1 commit1 read2
permutation lock1 upsert2 rename1 commit1 read2
permutation lock1 upsert2 delete1 commit1 read2
permutation lock1 upsert2 delete1 abort1 read2
