//! Checks that programs written for earlier versions still compile unchanged. Each file is one
//! doctest.

macro_rules! programs {
    ($($name:ident $path:literal)*) => {
        $(
            #[doc = concat!("```rust,no_run\n", include_str!($path), "\n```")]
            struct $name;
        )*
    };
}

#[doc = include_str!("../tests/data/compatibility/a42a605/sdk.txt")]
struct FirstDocument;

#[doc = include_str!("../tests/data/compatibility/4aa6088/sdk.txt")]
struct SecondDocument;

programs! {
    FirstBlocking "../tests/data/compatibility/a42a605/blocking.rs"
    Async "../tests/data/compatibility/4aa6088/programs/async.rs"
    Blocking "../tests/data/compatibility/4aa6088/programs/blocking.rs"
    Embedded "../tests/data/compatibility/4aa6088/programs/embedded.rs"
    Lock "../tests/data/compatibility/4aa6088/programs/lock.rs"
    RateLimit "../tests/data/compatibility/4aa6088/programs/rate_limit.rs"
    Worker "../tests/data/compatibility/4aa6088/programs/worker.rs"
}
