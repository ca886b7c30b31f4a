//! Tests how the HTTP API reads methods, paths and queries.

use super::*;

#[tokio::test]
async fn http_reads_writes_and_deletes_a_plain_value() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    assert_eq!(http(&ada, "PUT", "/v1/keys/app/motto?wait=1&ttl_ms=3600000", "a=b c").await.0, 200);
    assert!(ada.cell("app/motto").await.unwrap().unwrap().expires_at.is_some());
    assert_eq!(http(&ada, "GET", "/v1/keys/app%2Fmotto", "").await, (200, "a=b c".into()));
    for changed in [true, false] {
        let (status, body) = http(&ada, "DELETE", "/v1/keys/app/motto", "").await;
        assert!(status == 200 && body.contains(&format!(r#""changed":{changed}"#)), "{body}");
    }
    assert_eq!(http(&ada, "GET", "/v1/keys/app/motto", "").await.0, 404);

    ada.batch([ada.incr("n", -7), ada.sadd("s", "a")]).await.unwrap();
    assert_eq!(http(&ada, "GET", "/v1/keys/n", "").await, (200, "-7".into()));
    assert_eq!(http_error(&ada, "GET", "/v1/keys/s", "").await.unwrap().tries, ["GET /v1/keys/s?json"]);
    assert_eq!(http(&ada, "DELETE", "/v1/keys/*", "").await.0, 200);
    assert_eq!(ada.keys("*").await.unwrap(), ["n", "s"], "a key in a path is never a pattern");
    ada.stop().await;
}

#[tokio::test]
async fn in_every_route_a_slash_belongs_to_the_key_and_the_query_names_the_field() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    assert_eq!(http(&ada, "PUT", "/v1/keys/a/b", "key").await.0, 200);
    assert_eq!(http(&ada, "PUT", "/v1/keys/a?field=b&field=c+%26", "field").await.0, 200);
    for (path, expected) in [
        ("/v1/keys/a/b?json", r#""key":"a/b","kind":"register","value":"key""#),
        ("/v1/keys/a?field=b&json&field=c%20%26", r#""field":["b","c &"],"kind":"register","value":"field""#),
        ("/v1/keys?values&pattern=a/", r#""value":"key""#),
        ("/v1/keys?values=false&pattern=a/", r#"[{"key":"a/b","kind":"register"}]"#),
        ("/v1/past/a/b", r#""value":"key""#),
        ("/v1/past/a?field=b&field=c+%26", r#""value":"field""#),
        ("/v1/answers/a?field=b", r#""preview":"{c &: \"field\"}""#),
        ("/v1/trace/a/b", r#""key":"a/b""#),
    ] {
        let (status, body) = http(&ada, "GET", path, "").await;
        assert!(status == 200 && body.contains(expected), "{path}: {body}");
    }

    for path in ["/v1/keys/a?feild=b", "/v1/keys/a?field=", "/v1/keys/a?field=%ff", "/v1/past/a?feild=b"] {
        assert_eq!(http(&ada, "DELETE", path, "").await.0, 400, "{path}");
    }
    assert_eq!(http(&ada, "DELETE", "/v1/keys/a?field=other", "").await.0, 200);
    assert_eq!(http(&ada, "GET", "/v1/keys/a?field=b&field=c+%26", "").await, (200, "field".into()));
    assert_eq!(http(&ada, "DELETE", "/v1/keys/a?field=b", "").await.0, 200);
    assert_eq!(ada.keys("*").await.unwrap(), ["a/b"]);

    assert_eq!(http(&ada, "PUT", "/v1/keys/here?ephemeral", "v").await.0, 200);
    assert!(ada.cell("here").await.unwrap().unwrap().is_ephemeral);
    ada.stop().await;
}

#[tokio::test]
async fn a_wrong_method_is_answered_with_all_methods_of_its_path() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    for (path, methods) in [
        ("/v1/keys/a/b", &["GET", "PUT", "DELETE"][..]),
        ("/v1/keys", &["GET"]),
        ("/v1/grants", &["GET", "POST"]),
        ("/v1/files/restore", &["GET", "PUT", "DELETE"]),
        ("/v1/files/a/restore", &["POST"]),
    ] {
        let error = http_error(&ada, "PATCH", path, "").await.unwrap();
        assert_eq!(error.kind, ErrorKind::WrongMethod);
        let hinted: Vec<_> = error.tries.iter().map(|hint| hint.split(' ').next().unwrap()).collect();
        assert_eq!(hinted, methods, "{path}");
    }
    ada.stop().await;
}
