# One node that takes the place of PostgreSQL's official image. Build the image `cairn` first; README.md has the commands.

FROM cairn
USER root
# On the Unix socket, the user postgres logs in as that role without a password.
RUN usermod --login postgres cairn \
    && install -d -o postgres -g cairn /var/lib/postgresql /var/lib/postgresql/data /var/run/postgresql /docker-entrypoint-initdb.d
# The data is in PGDATA/cairn, by default below both places at which PostgreSQL's images expect a volume. Other containers reach only the
# SQL port.
ENV CAIRN_LIKE_POSTGRES=true \
    CAIRN_DATA="" \
    CAIRN_SQL_ADDR=0.0.0.0 \
    CAIRN_RPC_ADDR=127.0.0.1:15433 \
    CAIRN_HTTP_ADDR=127.0.0.1:15434 \
    CAIRN_SOCKET_DIR=/var/run/postgresql \
    PGDATA=/var/lib/postgresql/data \
    PGPORT=5432
EXPOSE 5432
VOLUME /var/lib/postgresql
USER 10001:10001
