//! Keeps deeply nested routine calls from overflowing the thread's stack.

use std::pin::Pin;
use std::task::{Context, Poll};

use env::BoxFuture;

/// The stack that must be free before a nested future runs. Starting a statement needs a good part of it.
const RED_ZONE: usize = if cfg!(debug_assertions) { 1 << 20 } else { 256 << 10 };
const SEGMENT: usize = 8 * RED_ZONE;

/// A boxed future that is polled and dropped on a new stack segment if the current one is nearly full.
pub struct GrowStack<'a, T>(Option<BoxFuture<'a, T>>);

impl<'a, T> GrowStack<'a, T> {
    pub fn new(future: impl Future<Output = T> + Send + 'a) -> GrowStack<'a, T> {
        GrowStack(Some(Box::pin(future)))
    }
}

impl<T> Future for GrowStack<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let future = self.0.as_mut().expect("only the destructor takes the future");
        stacker::maybe_grow(RED_ZONE, SEGMENT, || future.as_mut().poll(cx))
    }
}

impl<T> Drop for GrowStack<'_, T> {
    fn drop(&mut self) {
        stacker::maybe_grow(RED_ZONE, SEGMENT, || drop(self.0.take()));
    }
}
