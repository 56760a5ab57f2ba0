package objectstore

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"testing"
)

// An accepted location is reported as it was written, and the path of its objects has no part that
// a server or proxy could normalize to another prefix.
func FuzzOpen(f *testing.F) {
	for _, location := range []string{"s3://bucket", "s3://bucket/", "s3://my.bucket/a/b c/", "s3://bucket/a/../b", "s3://bucket//a", "s3://bucket/a?b"} {
		f.Add(location)
	}
	useFixedResponse(f)
	f.Fuzz(func(t *testing.T, location string) {
		b, err := Open(location)
		if (err == nil) != (CheckURL(location) == nil) {
			t.Fatalf("Open(%q) = %v, want the same verdict as CheckURL: %v", location, err, CheckURL(location))
		}
		if err != nil {
			return
		}
		if got, want := b.URL("x"), strings.TrimSuffix(location, "/")+"/x"; got != want {
			t.Errorf("URL = %q, want %q", got, want)
		}
		if object := b.config.bucketURL(b.name).Path + "/" + b.prefix + "x"; path.Clean(object) != object {
			t.Errorf("the path for %q is %q, want a clean path", location, object)
		}
	})
}

// Only a listing can make a prefix look empty, and only NoSuchKey can make an object look missing
// (invariant O3).
func FuzzResponse(f *testing.F) {
	f.Add(true, `<ListBucketResult><Contents><Key>p/a</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>`)
	f.Add(true, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken></ListBucketResult>`)
	f.Add(true, `<ListBucketResult><Contents><Key>p/a</Key>`)
	f.Add(true, `<html></html>`)
	f.Add(false, `<Error><Code>NoSuchKey</Code></Error>`)
	f.Add(false, `<Error><Code>NoSuchBucket</Code><Message>gone</Message></Error>`)
	store := useFixedResponse(f)
	f.Fuzz(func(t *testing.T, isOK bool, body string) {
		*store = (fixedResponse{http.StatusNotFound, body})
		if isOK {
			store.status = http.StatusOK
		}
		b, err := Open("s3://bucket/p")
		if err != nil {
			t.Fatal(err)
		}
		isListing := isOK && strings.Contains(body, "ListBucketResult")
		if objects, err := b.List(t.Context(), "", "", 0); err == nil && !isListing || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("List = %v, %v; want an error that does not report a missing object", objects, err)
		}
		mayBeMissing := !isOK && (strings.Contains(body, "NoSuchKey") || strings.Contains(body, "&#") || strings.Contains(body, "<!"))
		if _, err := b.Get(t.Context(), "a"); (err == nil) != isOK || errors.Is(err, fs.ErrNotExist) && !mayBeMissing {
			t.Errorf("Get after status %d = %v, want a missing object only for NoSuchKey", store.status, err)
		}
	})
}

// A fixedResponse answers every request without using the network.
type fixedResponse struct {
	status int
	body   string
}

func (r *fixedResponse) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: r.status, Body: io.NopCloser(strings.NewReader(r.body))}, nil
}

func useFixedResponse(f *testing.F) *fixedResponse {
	f.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1")
	f.Setenv("AWS_REGION", "us-east-1")
	f.Setenv("AWS_ACCESS_KEY_ID", "id")
	f.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	store, before := &fixedResponse{}, client.Transport
	client.Transport = store
	f.Cleanup(func() { client.Transport = before })
	return store
}
