//! A page of a list whose rows are not parsed yet.
//!
//! Parsing the rows takes about as long as the daemon needs to read them. With the cursor alone, a client can
//! request the next page while another thread parses this one.

use super::request::{JSON, parse, unexpected_reply};
use super::{Client, REPLY_BYTES_MAX};
use crate::cell::{Cells, CellsQuery, Keys, KeysQuery};
use crate::failure::Failure;
use crate::paths;
use crate::schema::Schema;
use chinwag_base::limits::CELL_JSON_BYTES_MAX;
use hyper::body::Bytes;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::marker::PhantomData;

/// The reply `T`, which is [`Cells`] or [`Keys`], as it has arrived.
#[derive(Debug)]
pub struct UnparsedPage<T> {
    body: Bytes,
    reply: PhantomData<fn() -> T>,
}

/// What a client needs of a page to request the next one.
#[derive(Debug, Deserialize)]
pub struct PageOutline {
    #[serde(rename = "cells", alias = "keys")]
    rows: Vec<IgnoredAny>,
    /// The value to pass as `cursor` to get the next page; `None` on the last page.
    pub next: Option<String>,
}

impl PageOutline {
    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.rows.len()
    }
}

impl<T: Schema + DeserializeOwned> UnparsedPage<T> {
    /// Skips the rows, which takes a fraction of the time of [`UnparsedPage::parse`].
    ///
    /// # Errors
    /// `incompatible` if the reply is no page.
    pub fn outline(&self) -> Result<PageOutline, Failure> {
        serde_json::from_slice(&self.body).map_err(|error| unexpected_reply(error.to_string()))
    }

    /// # Errors
    /// `incompatible` if the reply is no `T`.
    pub fn parse(&self) -> Result<T, Failure> {
        parse(&self.body)
    }
}

impl Client {
    /// Like [`Client::cells`], but leaves the parsing to the caller.
    ///
    /// # Errors
    /// As [`Client::cells`].
    pub async fn unparsed_cells(&self, query: &CellsQuery) -> Result<UnparsedPage<Cells>, Failure> {
        let timeout = self.timeout_for(query.token.as_ref().and(query.timeout_ms));
        // One cell can be as large as the whole state.
        let body = self.get_body(&paths::cells(query), JSON, CELL_JSON_BYTES_MAX, timeout).await?;
        Ok(UnparsedPage { body, reply: PhantomData })
    }

    /// Like [`Client::keys`], but leaves the parsing to the caller.
    ///
    /// # Errors
    /// As [`Client::keys`].
    pub async fn unparsed_keys(&self, query: &KeysQuery) -> Result<UnparsedPage<Keys>, Failure> {
        let path = paths::KEYS.to_owned() + &paths::query(query);
        let timeout = self.timeout_for(query.token.as_ref().and(query.timeout_ms));
        let body = self.get_body(&path, JSON, REPLY_BYTES_MAX, timeout).await?;
        Ok(UnparsedPage { body, reply: PhantomData })
    }
}
