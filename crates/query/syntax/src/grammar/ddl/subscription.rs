//! Grammar of CREATE and ALTER SUBSCRIPTION.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;

impl Parser<'_> {
    pub(crate) fn create_subscription(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Subscription)?;
        let name = self.name()?;
        self.expect_kw(Kw::Connection)?;
        let connection = self.string()?;
        self.expect_kw(Kw::Publication)?;
        let (publications, options) = (self.name_list()?, self.with_options()?);
        Ok(Ddl::CreateSubscription(CreateSubscription { name, connection, publications, options }))
    }

    pub(crate) fn alter_subscription(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Subscription)?;
        let name = self.name()?;
        if self.is_one_of(&[Kw::Rename, Kw::Owner]) {
            let object = ObjectReference::new(ObjectKind::Subscription, ObjectName::unqualified(name));
            return self.alter_object(object, false);
        }
        Ok(ddl(Ddl::AlterSubscription(AlterSubscription { name, change: self.subscription_change()? })))
    }

    fn subscription_change(&mut self) -> SyntaxResult<SubscriptionChange> {
        let action = self.choice([
            (&[Kw::Set, Kw::Publication], PublicationListAction::Set),
            (&[Kw::Add, Kw::Publication], PublicationListAction::Add),
            (&[Kw::Drop, Kw::Publication], PublicationListAction::Drop),
        ]);
        Ok(if let Some(action) = action {
            SubscriptionChange::Publications { action, names: self.name_list()?, options: self.with_options()? }
        } else if self.take_kw(Kw::Connection) {
            SubscriptionChange::Connection(self.string()?)
        } else if self.take_kw(Kw::Refresh) {
            self.expect_kw(Kw::Publication)?;
            SubscriptionChange::Refresh(self.with_options()?)
        } else if self.take_kw(Kw::Set) {
            SubscriptionChange::Set(self.settings()?)
        } else if self.take_kw(Kw::Skip) {
            SubscriptionChange::Skip(self.settings()?)
        } else {
            SubscriptionChange::Enabled(self.either(Kw::Enable, Kw::Disable)?)
        })
    }
}
