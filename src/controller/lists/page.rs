//! Reads one page of a list incrementally, so that memory depends on the largest object and not on
//! the page size. kube's `Api::list` buffers the whole response.

use std::pin::Pin;

use futures::{AsyncRead, AsyncReadExt as _};
use kube::core::ListMeta;
use kube::{Client, Error};
use serde::de::{DeserializeOwned, Error as _, IgnoredAny};

use crate::controller::transport::ByteCount;

/// The minimum size of a read. An object that spans two reads is scanned twice.
const READ_BYTES_MIN: usize = 256 << 10;
/// The maximum size of one object as JSON. etcd stores at most 1.5 MiB by default.
const OBJECT_BYTES_MAX: usize = 32 << 20;

/// The body of a response.
pub(in crate::controller) type Body = Pin<Box<dyn AsyncRead + Send>>;

/// Lists one page, and passes each object to `visit` as a `T`.
#[cfg(feature = "cli")]
pub(crate) async fn list<K: kube::Resource + Clone, T: DeserializeOwned>(
    api: &kube::Api<K>,
    params: &kube::api::ListParams,
    visit: impl FnMut(T),
) -> kube::Result<ListMeta> {
    let request = kube::core::Request::new(api.resource_url())
        .list(params)
        .map_err(Error::BuildRequest)?;
    let client = api.clone().into_client();
    read(&client, request, &ByteCount::default(), visit).await
}

/// Sends a list request, and passes each object to `visit`. After an error, the page is incomplete.
pub(in crate::controller) async fn read<T: DeserializeOwned>(
    client: &Client,
    request: http::Request<Vec<u8>>,
    bytes: &ByteCount,
    visit: impl FnMut(T),
) -> kube::Result<ListMeta> {
    let body = Box::pin(client.request_stream(request).await?);
    PageReader::new(body, bytes.clone()).visit_all(visit).await
}

/// Splits a list into values, each of which `serde_json` parses.
pub(in crate::controller) struct PageReader<R> {
    body: R,
    bytes: ByteCount,
    buffer: Vec<u8>,
    /// The offset of the first unparsed byte.
    position: usize,
    section: Section,
    has_items: bool,
    metadata: ListMeta,
}

/// The part of the list that the reader has reached.
#[derive(Clone, Copy)]
enum Section {
    Start,
    Fields,
    Items,
}

/// The result of [`PageReader::next`].
pub(in crate::controller) enum PageItem<T> {
    Object(T),
    /// The page is complete.
    End(ListMeta),
}

impl<R: AsyncRead + Unpin> PageReader<R> {
    /// Creates a reader that adds the size of `body` to `bytes`.
    pub(in crate::controller) fn new(body: R, bytes: ByteCount) -> Self {
        Self {
            body,
            bytes,
            buffer: Vec::new(),
            position: 0,
            section: Section::Start,
            has_items: false,
            metadata: ListMeta::default(),
        }
    }

    async fn visit_all<T: DeserializeOwned>(
        mut self,
        mut visit: impl FnMut(T),
    ) -> kube::Result<ListMeta> {
        loop {
            match self.next().await? {
                PageItem::Object(object) => visit(object),
                PageItem::End(metadata) => return Ok(metadata),
            }
        }
    }

    /// Reads the next object, or the rest of the page.
    pub(in crate::controller) async fn next<T: DeserializeOwned>(
        &mut self,
    ) -> kube::Result<PageItem<T>> {
        loop {
            match self.section {
                Section::Start => {
                    self.require(b'{').await?;
                    self.section = Section::Fields;
                }
                Section::Fields => {
                    self.accept(b',').await?;
                    if self.accept(b'}').await? {
                        return self.finish().map(PageItem::End);
                    }
                    self.field().await?;
                }
                Section::Items => {
                    self.accept(b',').await?;
                    if !self.accept(b']').await? {
                        return self.value().await.map(PageItem::Object);
                    }
                    self.section = Section::Fields;
                }
            }
        }
    }

    fn finish(&mut self) -> kube::Result<ListMeta> {
        // A proxy's JSON response must not pass for an empty list.
        if !self.has_items {
            return Err(invalid("missing field `items`"));
        }
        Ok(std::mem::take(&mut self.metadata))
    }

    /// Reads one field of the list, or only the start of its items.
    async fn field(&mut self) -> kube::Result<()> {
        let name: String = self.value().await?;
        self.require(b':').await?;

        if name == "metadata" {
            self.metadata = self.value().await?;
        } else if name == "items" {
            self.has_items = true;
            if self.accept(b'[').await? {
                self.section = Section::Items;
            } else {
                self.value::<()>().await?;
            }
        } else {
            self.value::<IgnoredAny>().await?;
        }
        Ok(())
    }

    async fn value<T: DeserializeOwned>(&mut self) -> kube::Result<T> {
        loop {
            // Find the end first, so that a `T` is never built from a truncated value.
            let unparsed = &self.buffer[self.position..];
            let mut values = serde_json::Deserializer::from_slice(unparsed).into_iter();
            match values.next() {
                Some(Ok(IgnoredAny)) => {
                    let text = &unparsed[..values.byte_offset()];
                    self.position += text.len();
                    return crate::apiserver::parse(text).map_err(Error::SerdeError);
                }
                Some(Err(error)) if !error.is_eof() && !ends_in_number(unparsed) => {
                    return Err(Error::SerdeError(error));
                }
                Some(Err(_)) | None => self.fill().await?,
            }
        }
    }

    /// Consumes the next token if it is `token`.
    async fn accept(&mut self, token: u8) -> kube::Result<bool> {
        loop {
            match self.buffer.get(self.position) {
                None => self.fill().await?,
                Some(byte) if byte.is_ascii_whitespace() => self.position += 1,
                Some(byte) if *byte == token => {
                    self.position += 1;
                    return Ok(true);
                }
                Some(_) => return Ok(false),
            }
        }
    }

    async fn require(&mut self, token: u8) -> kube::Result<()> {
        if self.accept(token).await? {
            return Ok(());
        }
        Err(invalid(&format!("expected `{}`", char::from(token))))
    }

    /// Reads at least as many bytes as are unparsed, which keeps the total parsing time linear.
    async fn fill(&mut self) -> kube::Result<()> {
        self.buffer.drain(..self.position);
        self.position = 0;
        if self.buffer.len() > OBJECT_BYTES_MAX {
            return Err(invalid(&format!(
                "an object exceeds {OBJECT_BYTES_MAX} bytes"
            )));
        }

        let wanted = self.buffer.len().max(READ_BYTES_MIN);
        let mut next = (&mut self.body).take(wanted as u64);
        match next.read_to_end(&mut self.buffer).await {
            Ok(0) => Err(Error::ReadEvents(std::io::ErrorKind::UnexpectedEof.into())),
            Ok(read) => {
                self.bytes.add(read);
                Ok(())
            }
            Err(error) => Err(Error::ReadEvents(error)),
        }
    }
}

/// Returns whether the text may end within a number, which `serde_json` reports as a syntax error.
fn ends_in_number(text: &[u8]) -> bool {
    matches!(text.last(), Some(b'-' | b'+' | b'.' | b'e' | b'E'))
}

fn invalid(cause: &str) -> Error {
    Error::SerdeError(serde_json::Error::custom(format!("invalid list: {cause}")))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const PAGE: &str = r#"{"kind":"List", "items": [{"a":-1.5e+3,"b":"é\u00e9\"]"}, {"c":[null,true]}],
        "metadata":{"continue":"next"}}"#;

    /// Reads a page whose first read ends after `split` bytes.
    async fn items(text: &[u8], split: usize) -> kube::Result<(Vec<Value>, ListMeta)> {
        let mut reader = PageReader::new(&text[split..], ByteCount::default());
        reader.buffer.extend(&text[..split]);
        let mut items = Vec::new();
        let metadata = reader.visit_all(|item| items.push(item)).await?;
        Ok((items, metadata))
    }

    #[tokio::test]
    async fn read_can_end_at_any_byte() {
        let expected: Value = serde_json::from_str(PAGE).unwrap();
        for split in 0..=PAGE.len() {
            let (items, metadata) = items(PAGE.as_bytes(), split).await.unwrap();
            assert_eq!(json!(items), expected["items"]);
            assert_eq!(metadata.continue_.as_deref(), Some("next"));
        }
    }

    #[tokio::test]
    async fn truncated_page_is_an_error() {
        for length in 0..PAGE.len() {
            assert!(items(&PAGE.as_bytes()[..length], 0).await.is_err());
        }
    }

    #[tokio::test]
    async fn other_document_is_not_an_empty_list() {
        for text in ["<html>", "{}", r#"{"kind":"Status","metadata":{}}"#] {
            assert!(items(text.as_bytes(), 0).await.is_err(), "{text}");
        }
    }

    #[tokio::test]
    async fn null_items_are_empty() {
        let (items, _) = items(br#"{"items":null}"#, 0).await.unwrap();
        assert!(items.is_empty());
    }

    #[tokio::test]
    async fn buffer_does_not_grow_with_the_number_of_objects() {
        let text = json!({"name": "x".repeat(10_000)}).to_string().repeat(200);
        let mut reader = PageReader::new(text.as_bytes(), ByteCount::default());
        for _ in 0..200 {
            reader.value::<Value>().await.unwrap();
            assert!(reader.buffer.len() < 2 * READ_BYTES_MIN);
        }
    }
}
