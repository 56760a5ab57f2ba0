package objectstore

import (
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
	f.Setenv("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1") // Open does not contact the store
	f.Setenv("AWS_REGION", "us-east-1")
	f.Setenv("AWS_ACCESS_KEY_ID", "id")
	f.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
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
