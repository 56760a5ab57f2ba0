// Package objectstore reads and writes the objects below a URL of the form s3://BUCKET/PREFIX. It
// is the storage of backups and archives. It uses only the signer of the AWS SDK, whose S3 client
// takes any page with the status 200 for an empty listing or a finished copy.
//
// Invariants:
//
//	O1  The endpoint, region and credentials come only from the AWS_* environment variables. The
//	    package never contacts an instance metadata service, and never follows a redirect.
//	O2  A write succeeds only if the store acknowledged it, or if the object was read back with the
//	    same contents. After a conflict or a timeout, an upload is always read back.
//	O3  An error matches [fs.ErrNotExist] only if the store reported that the object is missing
//	    from a bucket that exists.
package objectstore

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const scheme = "s3://"

// IsURL reports whether a location is in object storage rather than in a directory.
func IsURL(location string) bool { return strings.HasPrefix(location, scheme) }

var urlPattern = regexp.MustCompile(`^s3://([A-Za-z0-9][A-Za-z0-9._-]{1,254})((?:/[^/?#\\[:cntrl:]]+)*)/?$`)

// CheckURL returns an error if a location is not of the form s3://BUCKET/PREFIX. The prefix may be
// empty.
func CheckURL(location string) error {
	if !urlPattern.MatchString(location) || strings.Contains(location+"/", "/./") || strings.Contains(location+"/", "/../") {
		return errors.New("expected a URL of the form s3://BUCKET/PREFIX")
	}
	return nil
}

// A Bucket holds the objects below one URL. Names are relative to that URL. A Bucket is safe for
// concurrent use.
type Bucket struct {
	name   string
	prefix string // empty, or ends in a slash
	config config
}

// Open returns the objects below a URL. It does not contact the store.
func Open(location string) (*Bucket, error) {
	if err := CheckURL(location); err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	c, err := readConfig()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", location, err)
	}
	b := &Bucket{config: c}
	b.name, b.prefix, _ = strings.Cut(strings.TrimSuffix(location[len(scheme):], "/")+"/", "/")
	return b, nil
}

// URL returns the URL of an object, or that of the prefix if the name is empty.
func (b *Bucket) URL(name string) string {
	return strings.TrimSuffix(scheme+b.name+"/"+b.prefix+name, "/")
}

// Get returns the contents of an object.
func (b *Bucket) Get(ctx context.Context, name string) ([]byte, error) {
	r, err := b.do(ctx, request{action: "read", method: http.MethodGet, name: name})
	return r.body, err
}

// GetRange returns exactly `size` bytes of an object, starting at the given offset.
func (b *Bucket) GetRange(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	r, err := b.do(ctx, request{action: "read", method: http.MethodGet, name: name,
		header: map[string]string{"Range": fmt.Sprintf("bytes=%d-%d", offset, offset+size-1)}})
	if err == nil && int64(len(r.body)) != size {
		return nil, fmt.Errorf("read %s: the store returned %d bytes instead of %d", b.URL(name), len(r.body), size)
	}
	return r.body, err
}

// Put creates or replaces an object (invariant O2).
func (b *Bucket) Put(ctx context.Context, name string, body []byte) error {
	_, err := b.do(ctx, request{action: "write", method: http.MethodPut, name: name, body: body})
	if err != nil {
		if stored, failed := b.Get(ctx, name); failed == nil && bytes.Equal(stored, body) {
			return nil
		}
	}
	return err
}

// Copy creates or replaces an object with the contents of another, inside the store (invariant O2).
// The copy's ETag may differ. After an error the object may exist nevertheless, and is empty if the
// store has taken the request for an upload.
func (b *Bucket) Copy(ctx context.Context, from, to string) error {
	r := request{action: "copy " + b.URL(from) + " to", method: http.MethodPut, name: to,
		header: map[string]string{copySourceHeader: escapePath("/" + b.name + "/" + b.prefix + from)}}
	got, err := b.do(ctx, r)
	if err != nil {
		return err
	}
	// A store sends the status before it copies, so only the body shows the result.
	var result struct {
		XMLName xml.Name `xml:"CopyObjectResult"`
	}
	if xml.Unmarshal(got.body, &result) != nil {
		var failure refusal
		_ = xml.Unmarshal(got.body, &failure) // without a code, the status describes the failure
		cause := fmt.Errorf("the store did not confirm the copy (%s)", failure.describe(got.status))
		return fmt.Errorf("%s %s: %w", r.action, b.URL(to), unavailableError{cause: cause})
	}
	return nil
}

// Delete removes an object. A missing object is not an error.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	if _, err := b.do(ctx, request{action: "delete", method: http.MethodDelete, name: name}); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// An Object describes a stored object.
type Object struct {
	Name     string    `xml:"Key"`
	Size     int64     `xml:"Size"`
	ETag     string    `xml:"ETag"` // changes whenever the contents change
	Modified time.Time `xml:"LastModified"`
}

// List returns the objects whose names begin with `prefix` and sort after `after`, in ascending
// order. It returns at most `limit` objects, or all of them if the limit is 0.
func (b *Bucket) List(ctx context.Context, prefix, after string, limit int) (objects []Object, err error) {
	query := url.Values{"list-type": {"2"}, "prefix": {b.prefix + prefix}}
	if after != "" {
		query.Set("start-after", b.prefix+after)
	}
	for {
		if limit > 0 {
			query.Set("max-keys", strconv.Itoa(min(limit-len(objects), 1000)))
		}
		r, err := b.do(ctx, request{action: "list", method: http.MethodGet, query: query})
		if err != nil {
			return nil, err
		}
		var page struct {
			XMLName               xml.Name `xml:"ListBucketResult"`
			Contents              []Object
			IsTruncated           bool
			NextContinuationToken string
		}
		if xml.Unmarshal(r.body, &page) != nil || page.IsTruncated && (page.NextContinuationToken == "" || page.NextContinuationToken == query.Get("continuation-token")) {
			return nil, fmt.Errorf("list %s: the response is not an S3 listing; check AWS_ENDPOINT_URL", b.URL(""))
		}
		for _, o := range page.Contents {
			o.Name = strings.TrimPrefix(o.Name, b.prefix)
			objects = append(objects, o)
		}
		if !page.IsTruncated || limit > 0 && len(objects) >= limit {
			return objects, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}
