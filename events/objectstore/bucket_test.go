package objectstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// setEnvironment replaces all AWS_* variables. Its arguments alternate between names and values.
func setEnvironment(t *testing.T, pairs ...string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for i := 0; i < len(pairs); i += 2 {
		t.Setenv(pairs[i], pairs[i+1])
	}
}

// openServedBy returns a bucket whose endpoints are all served by the handler.
func openServedBy(t *testing.T, handler http.HandlerFunc, credentials ...string) *Bucket {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	if credentials == nil {
		credentials = []string{"AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret"}
	}
	setEnvironment(t, append(credentials, "AWS_ENDPOINT_URL", server.URL)...)
	b, err := Open("s3://bucket/prefix/")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestCheckURL(t *testing.T) {
	for location, want := range map[string]bool{"s3://bucket": true, "s3://bucket/": true, "s3://my.bucket/a b/c/": true,
		"s3://": false, "s3:///prefix": false, "s3://id:secret@bucket/a": false, "s3://bucket//a": false, "s3://bucket/a/../b": false, "s3://bucket/a?region=x": false} {
		if err := CheckURL(location); (err == nil) != want {
			t.Errorf("%s: error = %v, want valid = %v", location, err, want)
		}
	}
}

// This test sends no requests.
func TestAddressesFollowTheEnvironment(t *testing.T) {
	for _, c := range []struct {
		bucket, want string
		variables    []string
	}{
		{"plain", "https://plain.s3.us-east-1.amazonaws.com", nil},
		{"with.dot", "https://s3.eu-west-1.amazonaws.com/with.dot", []string{"AWS_DEFAULT_REGION", "eu-west-1"}},
		{"plain", "http://a.test/plain", []string{"AWS_ENDPOINT_URL", "http://a.test/"}},
		{"plain", "https://b.test/s3/plain", []string{"AWS_ENDPOINT_URL", "http://a.test", "AWS_ENDPOINT_URL_S3", "https://b.test/s3"}},
		{"plain", "AWS_ENDPOINT_URL: expected a URL", []string{"AWS_ENDPOINT_URL", "a.test:9000"}},
		{"plain", "there are no credentials", []string{"AWS_SECRET_ACCESS_KEY", ""}},
	} {
		setEnvironment(t, append([]string{"AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY", "secret"}, c.variables...)...)
		config, err := readConfig()
		if got := config.bucketURL(c.bucket); err == nil && got.String() != c.want || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%v: got %s, %v, want %s", c.variables, &got, err, c.want)
		}
	}
}

func TestWebIdentityIsExchangedAndRenewed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	var mu sync.Mutex
	var exchanged []string
	b := openServedBy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			fmt.Fprint(w, r.Header.Get("X-Amz-Security-Token"))
			return
		}
		token, lifetime := r.FormValue("WebIdentityToken"), time.Hour
		if token == "short" {
			lifetime = 0
		}
		if token == "revoked" || r.FormValue("Action") != "AssumeRoleWithWebIdentity" || r.FormValue("RoleArn") != "role" {
			http.Error(w, "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>", http.StatusBadRequest)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		exchanged = append(exchanged, token)
		fmt.Fprintf(w, "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"+
			"<SessionToken>for-%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>",
			token, time.Now().Add(lifetime).UTC().Format(time.RFC3339))
	}, "AWS_WEB_IDENTITY_TOKEN_FILE", file, "AWS_ROLE_ARN", "role")

	if _, err := b.Get(t.Context(), "a"); !errors.Is(err, ErrUnavailable) || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a token file: error = %v, want only %v", err, ErrUnavailable)
	}
	for _, step := range [][2]string{{"revoked", "InvalidIdentityToken"}, {"short", "for-short"}, {"long", "for-long"}, {"unused", "for-long"}} {
		if err := os.WriteFile(file, []byte(step[0]+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := b.Get(t.Context(), "a"); !strings.Contains(fmt.Sprint(string(got), err), step[1]) {
			t.Errorf("with the token %q: got %q, %v, want %s", step[0], got, err, step[1])
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if got := strings.Join(exchanged, " "); got != "short long" {
		t.Errorf("exchanged the tokens %q, want short and long", got)
	}
}

// timeoutTransport reports a timeout instead of the response to each write of the object "silent".
type timeoutTransport struct{ http.RoundTripper }

func (tt timeoutTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := tt.RoundTripper.RoundTrip(r)
	if err != nil || r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, "/silent") {
		return response, err
	}
	response.Body.Close()
	return nil, os.ErrDeadlineExceeded
}

func TestWritesAreReadBack(t *testing.T) {
	defer func(old http.RoundTripper) { client.Transport = old }(client.Transport)
	client.Transport = timeoutTransport{client.Transport}

	var mu sync.Mutex
	stored := map[string]string{}
	b := openServedBy(t, func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, "/bucket/prefix/")
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		old, found := stored[name]
		if r.Method == http.MethodPut {
			stored[name] = string(body)
			if name == "overtaken" {
				stored[name] = "theirs"
			}
		}
		mu.Unlock()
		switch {
		case r.Method != http.MethodPut && found:
			fmt.Fprint(w, old)
		case r.Method != http.MethodPut:
			http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		case name == "conflict", name == "overtaken":
			w.WriteHeader(http.StatusPreconditionFailed)
		}
	})
	for name, succeeds := range map[string]bool{"new": true, "conflict": true, "overtaken": false} {
		if err := b.Put(t.Context(), name, []byte("ours")); (err == nil) != succeeds {
			t.Errorf("write %s: error = %v, want success = %v", name, err, succeeds)
		}
	}
	if err := b.Put(t.Context(), "silent", []byte("ours")); err != nil {
		t.Errorf("a write that took effect and then timed out: error = %v, want nil", err)
	}
}

// A proxy or a wrong endpoint must not make a backup look absent.
func TestOtherServersDoNotLookEmpty(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound, http.StatusFound} {
		b := openServedBy(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			http.Error(w, "<html></html>", status)
		})
		if _, err := b.List(t.Context(), "", "", 0); err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("list with status %d: error = %v, want a failure", status, err)
		}
		if _, err := b.Get(t.Context(), "a"); status != http.StatusOK && !errors.Is(err, ErrUnavailable) {
			t.Errorf("get with status %d: error = %v, want %v", status, err, ErrUnavailable)
		}
	}
}

func TestCopySucceedsOnlyWithItsResult(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		body   string
		want   error
	}{
		"copied":              {http.StatusOK, "<CopyObjectResult><ETag>x</ETag></CopyObjectResult>", nil},
		"copied slowly":       {http.StatusOK, `<?xml version="1.0" encoding="UTF-8"?>` + "\n  <CopyObjectResult/>", nil},
		"failed while copied": {http.StatusOK, " <Error><Code>InternalError</Code></Error>", ErrUnavailable},
		"taken for an upload": {http.StatusOK, "", ErrUnavailable},
		"a proxy's page":      {http.StatusOK, "<html><body>Sign in</body></html>", ErrUnavailable},
		"cut off":             {http.StatusOK, "<CopyObjectResult><ETag>", ErrUnavailable},
		"source is missing":   {http.StatusNotFound, "<Error><Code>NoSuchKey</Code></Error>", fs.ErrNotExist},
		"source is cold":      {http.StatusForbidden, "<Error><Code>InvalidObjectState</Code></Error>", ErrColdStorage},
	} {
		b := openServedBy(t, func(w http.ResponseWriter, r *http.Request) {
			const want = "/bucket/prefix/old/a%20b%2B%C3%BC"
			if got := r.Header.Get(copySourceHeader); got != want || r.URL.Path != "/bucket/prefix/new" {
				t.Errorf("copied %s to %s, want %s to /bucket/prefix/new", got, r.URL.Path, want)
			}
			if got := r.Header.Get("Authorization"); !strings.Contains(got, "x-amz-copy-source") {
				t.Errorf("authorization = %s, want a signature that covers the source", got)
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		})
		if err := b.Copy(t.Context(), "old/a b+ü", "new"); !errors.Is(err, c.want) {
			t.Errorf("%s: error = %v, want %v", name, err, c.want)
		}
	}
}

// A refused deletion is taken for a locked bucket, so a passing failure must not look like one.
func TestTransientFailuresAreRetriedAndAreNoRefusals(t *testing.T) {
	for _, c := range []struct {
		status    int
		code      string
		isRefusal bool
	}{
		{400, "RequestTimeout", false}, {409, "OperationAborted", false}, {409, "ConditionalRequestConflict", false},
		{400, "IncompleteBody", false}, {400, "BadDigest", false}, {403, "RequestTimeTooSkewed", false},
		{400, "ExpiredToken", false}, {400, "ThrottlingException", false}, {503, "SlowDown", false}, {408, "", false},
		{403, "AccessDenied", true}, {400, "InvalidRequest", true}, {409, "InvalidBucketState", true},
	} {
		var requests atomic.Int64
		b := openServedBy(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			http.Error(w, "<Error><Code>"+c.code+"</Code></Error>", c.status)
		})
		want := int64(maxAttempts)
		if c.isRefusal {
			want = 1
		}
		err := b.Delete(t.Context(), "a")
		if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrRefused) != c.isRefusal || requests.Load() != want {
			t.Errorf("%d %s: error = %v after %d requests, want refusal = %t after %d", c.status, c.code, err, requests.Load(), c.isRefusal, want)
		}
	}
}
