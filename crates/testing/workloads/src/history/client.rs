//! What a history workload needs of a database.

use futures::future::BoxFuture;

use super::{Ended, Numbers, Statement};

/// The statements of a transaction, which may depend on each other's results.
pub type Body<T> = Box<dyn for<'a> FnOnce(&'a dyn Transaction) -> BoxFuture<'a, Result<T, Ended>> + Send>;

/// Each call runs one transaction from its begin to its commit.
pub trait Client: Send {
    /// Also returns the commit timestamp, if the client learns it.
    fn transact<T: Send + 'static>(
        &mut self,
        body: Body<T>,
    ) -> impl Future<Output = Result<(T, Option<u64>), Ended>> + Send;

    fn execute(&mut self, statement: Statement) -> impl Future<Output = Result<Vec<Numbers>, Ended>> + Send;

    /// Returns the result of each statement.
    fn execute_all(
        &mut self,
        statements: Vec<Statement>,
    ) -> impl Future<Output = Result<Vec<Vec<Numbers>>, Ended>> + Send;

    /// True with this probability.
    fn chance(&mut self, probability: f64) -> bool;
}

/// An open transaction of a [`Client`].
pub trait Transaction: Sync {
    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Numbers>, Ended>>;

    /// Returns the result of each statement.
    fn execute_all(&self, statements: Vec<Statement>) -> BoxFuture<'_, Result<Vec<Vec<Numbers>>, Ended>> {
        Box::pin(async move {
            let mut results = Vec::new();
            for statement in statements {
                results.push(self.execute(statement).await?);
            }
            Ok(results)
        })
    }
}
