// Package s3test provides S3 buckets in memory, into which tests can inject faults. It does not
// check signatures; the tests against MinIO do.
package s3test

import (
	"bytes"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Fault is what happens to one request.
type Fault int

// The faults that a [Bucket] can inject.
const (
	None         Fault = iota
	Fail               // The request has no effect, and gets a server error.
	Full               // The request has no effect, because the store is full.
	LoseResponse       // The request takes effect, and then the connection is closed.
	Cold               // The request is refused, because the object is in cold storage.
	Denied             // The request is refused by a lock or a policy.
	LoseWrite          // A write is acknowledged, but has no effect.
	FailCopy           // A copy has no effect, and gets an error with the status 200.
	IgnoreSource       // A copy is taken for the upload of an empty object.
)

// A Bucket is a bucket in memory. It ignores the conditions of writes, as some stores do.
type Bucket struct {
	// URL is the location of a prefix in the bucket. All names are relative to it.
	URL string

	mu       sync.Mutex
	objects  map[string]object
	fault    func(method, name string) Fault
	copying  func(source string) Fault
	requests int
}

type object struct {
	body     []byte
	etag     string
	modified time.Time
}

func newObject(body []byte) object {
	return object{body, fmt.Sprintf("%x", sha256.Sum256(body)), time.Now()}
}

const prefix = "ledger/"

// shared is the one server of this process, because the environment can name only one endpoint. It
// runs while there are buckets.
var shared struct {
	sync.Mutex
	server  *httptest.Server
	buckets map[string]*Bucket
	created int
}

func route(w http.ResponseWriter, r *http.Request) {
	name, key, _ := strings.Cut(r.URL.Path[1:], "/")
	shared.Lock()
	b := shared.buckets[name]
	shared.Unlock()
	if b == nil {
		refuse(w, http.StatusNotFound, "NoSuchBucket")
		return
	}
	b.serve(w, r, strings.TrimPrefix(key, prefix))
}

// New returns an empty bucket that exists until the test ends, and points the AWS_* variables of
// the process at its server.
func New(t testing.TB) *Bucket {
	t.Helper()
	shared.Lock()
	defer shared.Unlock()
	if len(shared.buckets) == 0 {
		shared.server, shared.buckets = httptest.NewServer(http.HandlerFunc(route)), map[string]*Bucket{}
		for name, value := range map[string]string{"AWS_ENDPOINT_URL": shared.server.URL, "AWS_ENDPOINT_URL_S3": shared.server.URL,
			"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_SESSION_TOKEN": ""} {
			if err := os.Setenv(name, value); err != nil {
				t.Fatal(err)
			}
		}
	}
	shared.created++
	name, server := fmt.Sprintf("bucket-%d", shared.created), shared.server
	b := &Bucket{URL: "s3://" + name + "/" + strings.TrimSuffix(prefix, "/"), objects: map[string]object{}}
	shared.buckets[name] = b
	t.Cleanup(func() {
		shared.Lock()
		delete(shared.buckets, name)
		isLast := len(shared.buckets) == 0
		shared.Unlock()
		if isLast {
			server.Close()
		}
	})
	return b
}

// Inject sets the function that chooses the fault for each request, or removes it if f is nil. The
// name is empty for a listing. Calls of f are serialized, and f must not use the bucket.
func (b *Bucket) Inject(f func(method, name string) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault = f
}

// InjectIntoCopies is like [Bucket.Inject], for the copies to which that has assigned no fault. Its
// function sees a copy as a PUT of the new name.
func (b *Bucket) InjectIntoCopies(f func(source string) Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.copying = f
}

// Requests returns the number of requests so far.
func (b *Bucket) Requests() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.requests
}

// Objects returns a copy of the objects whose names begin with the given prefix.
func (b *Bucket) Objects(prefix string) map[string][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[string][]byte{}
	for name, o := range b.objects {
		if strings.HasPrefix(name, prefix) {
			all[name] = bytes.Clone(o.body)
		}
	}
	return all
}

// Set replaces an object, or deletes it if body is nil.
func (b *Bucket) Set(name string, body []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = newObject(body)
	if body == nil {
		delete(b.objects, name)
	}
}

// Clear deletes all objects.
func (b *Bucket) Clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.objects)
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Connection", "close")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func (b *Bucket) serve(w http.ResponseWriter, r *http.Request, name string) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.requests++
	source := sourceOf(r)
	fault := b.chooseFault(r.Method, name, source)
	if fault == LoseResponse {
		w = httptest.NewRecorder()
		defer panic(http.ErrAbortHandler)
	}
	o, found := b.objects[name]
	switch {
	case fault == Fail:
		refuse(w, http.StatusServiceUnavailable, "SlowDown")
	case fault == Cold:
		refuse(w, http.StatusForbidden, "InvalidObjectState")
	case fault == Denied:
		refuse(w, http.StatusForbidden, "AccessDenied")
	case fault == Full:
		refuse(w, http.StatusInsufficientStorage, "XMinioStorageFull")
	case name == "":
		b.list(w, r)
	case source != "":
		b.copy(w, source, name, fault)
	case fault == LoseWrite:
	case r.Method == http.MethodPut:
		b.objects[name] = newObject(body)
	case r.Method == http.MethodDelete:
		delete(b.objects, name)
	case !found:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(o.body))
	}
}

// sourceOf returns the name of the object that a request copies, or "".
func sourceOf(r *http.Request) string {
	path, _ := url.PathUnescape(r.Header.Get("X-Amz-Copy-Source")) // a malformed header names no object
	_, name, _ := strings.Cut(path, "/"+prefix)
	return name
}

func (b *Bucket) chooseFault(method, name, source string) Fault {
	fault := None
	if b.fault != nil {
		fault = b.fault(method, name)
	}
	if fault == None && source != "" && b.copying != nil {
		fault = b.copying(source)
	}
	return fault
}

func (b *Bucket) copy(w http.ResponseWriter, source, name string, fault Fault) {
	const result = "<CopyObjectResult></CopyObjectResult>"
	switch o, found := b.objects[source]; {
	case fault == IgnoreSource:
		b.objects[name] = newObject([]byte{})
	case !found:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case fault == FailCopy:
		refuse(w, http.StatusOK, "InternalError")
	case fault == LoseWrite:
		_, _ = io.WriteString(w, result)
	default: // the ETag differs, as it does in an encrypted bucket
		b.objects[name] = object{o.body, "copy-" + o.etag, time.Now()}
		_, _ = io.WriteString(w, result)
	}
}

func (b *Bucket) list(w http.ResponseWriter, r *http.Request) {
	type entry struct {
		Key, ETag    string
		Size         int
		LastModified time.Time
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		Contents              []entry
		IsTruncated           bool
		NextContinuationToken string
	}
	q := r.URL.Query()
	limit, err := strconv.Atoi(q.Get("max-keys"))
	if err != nil {
		limit = 1000
	}
	for _, name := range slices.Sorted(maps.Keys(b.objects)) {
		key, o := prefix+name, b.objects[name]
		if !strings.HasPrefix(key, q.Get("prefix")) || key <= max(q.Get("start-after"), q.Get("continuation-token")) {
			continue
		}
		if len(page.Contents) == limit {
			page.IsTruncated, page.NextContinuationToken = true, page.Contents[limit-1].Key
			break
		}
		page.Contents = append(page.Contents, entry{key, o.etag, len(o.body), o.modified})
	}
	_ = xml.NewEncoder(w).Encode(page) // the client reports a truncated listing
}
