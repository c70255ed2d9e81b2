//! Compares the balances with the ledger, and the ledger with what the clients were told.

use std::collections::{BTreeMap, BTreeSet};

use checker::Outcome;

use super::log::Outcomes;
use crate::session::{READ_ONLY, Session, Stop};
use crate::{Error, Servers};

/// The balance of a new account.
pub const FIRST_BALANCE: i64 = 1000;

/// Both tables at one snapshot.
struct Books {
    balances: BTreeMap<i32, i64>,
    ledger: Vec<Transfer>,
}

struct Transfer {
    id: i64,
    source: i32,
    target: i32,
    amount: i64,
}

/// Returns what was checked.
pub async fn check(servers: &Servers, outcomes: &Outcomes) -> Result<String, Error> {
    let books = servers.finally(Books::read).await?;
    books.check(outcomes).map_err(Error::Violation)?;
    let (accounts, sum, transfers) = (books.balances.len(), books.balances.values().sum::<i64>(), books.ledger.len());
    Ok(format!("bank: checked {accounts} accounts (sum {sum}) and {transfers} ledger rows: all consistent"))
}

impl Books {
    async fn read(session: &Session) -> Result<Books, Stop> {
        let mut books = Books { balances: BTreeMap::new(), ledger: Vec::new() };
        session.query(READ_ONLY).await?;
        for row in session.client().query("SELECT id, balance FROM bank_accounts", &[]).await? {
            books.balances.insert(row.try_get(0)?, row.try_get(1)?);
        }
        for row in session.client().query("SELECT id, source, target, amount FROM bank_ledger", &[]).await? {
            let (id, source, target, amount) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?, row.try_get(3)?);
            books.ledger.push(Transfer { id, source, target, amount });
        }
        session.query("COMMIT").await?;
        Ok(books)
    }

    fn check(&self, outcomes: &Outcomes) -> Result<(), String> {
        let mut expected: BTreeMap<i32, i64> = self.balances.keys().map(|id| (*id, FIRST_BALANCE)).collect();
        let mut seen = BTreeSet::new();
        for Transfer { id, source, target, amount } in &self.ledger {
            *expected.entry(*source).or_default() -= amount;
            *expected.entry(*target).or_default() += amount;
            if !seen.insert(id) {
                return Err(format!("transfer {id} is in the ledger twice"));
            }
            if outcomes.get(id) == Some(&Outcome::Fail) {
                return Err(format!("transfer {id} was reported as failed and is in the ledger"));
            }
        }
        if let Some((id, _)) = outcomes.iter().find(|(id, outcome)| **outcome == Outcome::Ok && !seen.contains(id)) {
            return Err(format!("transfer {id} was acknowledged and is not in the ledger"));
        }
        expected.iter().try_for_each(|(id, sum)| match self.balances.get(id) {
            Some(balance) if balance == sum => Ok(()),
            Some(balance) => Err(format!("account {id} has {balance}, its ledger says {sum}")),
            None => Err(format!("account {id} is in the ledger and does not exist")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_phantom_and_partial_transfers_are_violations() {
        let check = |balances: [i64; 2], outcomes: &[(i64, Outcome)]| {
            let ledger = vec![Transfer { id: 7, source: 0, target: 1, amount: 5 }];
            Books { balances: (0..).zip(balances).collect(), ledger }.check(&outcomes.iter().copied().collect())
        };
        assert_eq!(check([995, 1005], &[(7, Outcome::Info), (8, Outcome::Info), (9, Outcome::Fail)]), Ok(()));
        assert!(check([995, 1005], &[(8, Outcome::Ok)]).unwrap_err().contains("8 was acknowledged"));
        assert!(check([995, 1005], &[(7, Outcome::Fail)]).unwrap_err().contains("7 was reported as failed"));
        assert!(check([995, 1000], &[(7, Outcome::Ok)]).unwrap_err().contains("account 1 has 1000"));
    }
}
