//! Context propagation across threads: the tracing span, and values keyed by type.
//!
//! A context never includes a [`Cancel`](super::Cancel), which only calls inherit. Fire-and-forget
//! work is therefore not cancelled with its caller.

use std::{
    any::{Any, TypeId},
    cell::RefCell,
    collections::BTreeMap,
    fmt,
    pin::Pin,
    sync::Arc,
    task::Poll,
};

use tracing::{Dispatch, Span, dispatcher, subscriber::NoSubscriber};

use crate::sync::with_local;

/// One value per type, so the size is bounded by the number of types in use.
type Values = Arc<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>;

thread_local! {
    static VALUES: RefCell<Option<Values>> = const { RefCell::new(None) };
}

/// The tracing span, its subscriber, and the registered values that accompany a piece of work.
///
/// [`call`](super::call()), [`Job::new`](super::Job::new) and
/// [`IoThread::spawn`](super::IoThread::spawn) propagate it automatically.
///
/// ```
/// use sluice_bridge::{io_thread, Context};
///
/// #[derive(Debug, PartialEq)]
/// struct Tenant(&'static str);
///
/// let seen = Context::current().with(Tenant("blue")).run(|| {
///     io_thread().run(async { Context::current().value::<Tenant>() })
/// });
/// assert_eq!(seen?.as_deref(), Some(&Tenant("blue")));
/// # Ok::<(), sluice_bridge::CallError>(())
/// ```
#[derive(Clone)]
pub struct Context {
    span: Span,
    /// The subscriber that owns the span, if any.
    dispatch: Option<Dispatch>,
    values: Option<Values>,
}

impl Context {
    /// Captures the current context.
    pub fn current() -> Context {
        let dispatch = dispatcher::get_default(Dispatch::clone);
        Context {
            span: Span::current(),
            dispatch: (!dispatch.is::<NoSubscriber>()).then_some(dispatch),
            values: VALUES
                .try_with(|values| values.borrow().clone())
                .unwrap_or_default(),
        }
    }

    /// Adds a value, replacing any existing value of the same type.
    #[must_use]
    pub fn with<V: Send + Sync + 'static>(mut self, value: V) -> Context {
        let values = self.values.get_or_insert_default();
        Arc::make_mut(values).insert(TypeId::of::<V>(), Arc::new(value));
        self
    }

    /// Returns the registered value of type `V`, if any.
    pub fn value<V: Send + Sync + 'static>(&self) -> Option<Arc<V>> {
        let value = self.values.as_ref()?.get(&TypeId::of::<V>())?;
        Arc::clone(value).downcast().ok()
    }

    /// Runs a closure in this context.
    pub fn run<R>(&self, body: impl FnOnce() -> R) -> R {
        let body = || self.span.in_scope(body);
        with_local(&VALUES, self.values.clone(), || match &self.dispatch {
            Some(dispatch) => dispatcher::with_default(dispatch, body),
            None => body(),
        })
    }

    /// Wraps a future so that it is polled and dropped in this context.
    pub fn wrap<F: Future>(self, future: F) -> InContext<F> {
        InContext {
            context: self,
            future: Some(Box::pin(future)),
        }
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("span", &self.span)
            .field(
                "values",
                &self.values.as_ref().map_or(0, |values| values.len()),
            )
            .finish_non_exhaustive()
    }
}

/// A future that runs in a [`Context`]. See [`Context::wrap`].
///
/// ```
/// use sluice_bridge::Context;
///
/// let context = Context::current().with(7_u64);
/// let inside = context.wrap(async { Context::current().value::<u64>() });
/// assert_eq!(futures::executor::block_on(inside).as_deref(), Some(&7));
/// ```
#[must_use = "futures do nothing unless awaited"]
pub struct InContext<F> {
    context: Context,
    /// `None` only after the future has completed.
    future: Option<Pin<Box<F>>>,
}

impl<F: Future> Future for InContext<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, task: &mut std::task::Context<'_>) -> Poll<F::Output> {
        let InContext { context, future } = &mut *self;
        context.run(|| {
            let Some(running) = future else {
                return Poll::Pending;
            };
            let polled = running.as_mut().poll(task);
            if polled.is_ready() {
                *future = None;
            }
            polled
        })
    }
}

impl<F> Drop for InContext<F> {
    fn drop(&mut self) {
        let InContext { context, future } = self;
        context.run(|| *future = None);
    }
}

impl<F> fmt::Debug for InContext<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InContext")
            .field("context", &self.context)
            .finish_non_exhaustive()
    }
}
