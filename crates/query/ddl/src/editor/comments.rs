//! Stores the comments on objects.

use catalog::{CommentDescriptor, DescriptorKind};
use types::Oid;

use crate::Editor;

/// The `objoid` and `objsubid` of a row of `pg_description`.
pub type CommentKey = (Oid, i16);

/// Sets or removes one comment.
pub fn put(editor: &mut Editor<'_>, (object, attnum): CommentKey, text: Option<&str>) {
    if editor.catalog.comment(object, attnum) == text {
        return;
    }
    let mut texts = editor.catalog.comments_on(object).map_or_else(Vec::new, |old| old.texts.clone());
    texts.retain(|(known, _)| *known != attnum);
    texts.extend(text.map(|text| (attnum, text.to_owned())));
    texts.sort();
    if texts.is_empty() {
        editor.delete((DescriptorKind::Comment, object));
    } else {
        editor.save(CommentDescriptor { object, texts });
    }
}
