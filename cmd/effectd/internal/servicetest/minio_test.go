//go:build system || soak

package servicetest

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/effectd/effectd/cmd/effectd/internal/miniotest"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const s3BucketURL = "https://your-bucket.s3.us-east-1.amazonaws.com"

var s3Secrets = map[string]string{"S3_ACCESS_KEY_ID": miniotest.AccessKey, "S3_SECRET_ACCESS_KEY": miniotest.SecretKey}

// newS3Client returns a client that signs its requests with s3Secrets.
func newS3Client(t *testing.T, address string) apiClient {
	credentials := aws.Credentials{AccessKeyID: s3Secrets["S3_ACCESS_KEY_ID"], SecretAccessKey: s3Secrets["S3_SECRET_ACCESS_KEY"]}
	return apiClient{base: "http://" + address, authorize: func(r *http.Request, body string) {
		sum := sha256.Sum256([]byte(body))
		digest := hex.EncodeToString(sum[:])
		r.Header.Set("X-Amz-Content-Sha256", digest)
		check(t, v4.NewSigner().SignHTTP(r.Context(), credentials, r, digest, "s3", "us-east-1", time.Now(),
			func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }))
	}}
}

// startMinIO starts MinIO with a private bucket named "private". The settings are additional
// environment variables.
func startMinIO(t *testing.T, settings ...string) apiClient {
	address := freeAddress()
	cmd := newServerCommand(t.TempDir(), installedPath(t, "conda/bin/minio"), "server", "--address", address, "data")
	cmd.Env = append(cmd.Env, miniotest.ServerEnv()...)
	cmd.Env = append(cmd.Env, settings...)
	store := newS3Client(t, address)
	startServer(t, cmd, store.newHealthCheck("/"))
	store.call(t, 200, "PUT", "/private", "")
	apiClient{base: store.base}.call(t, 403, "PUT", "/private/anonymous", "x")
	return store
}

func TestObjectsAreCopiedInsideMinIO(t *testing.T) {
	tiertest.System(t)
	for _, variable := range append(miniotest.ClientEnv(startMinIO(t).base), "AWS_ENDPOINT_URL_S3=", "AWS_SESSION_TOKEN=") {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	b, err := objectstore.Open("s3://private/a b+c=d@ü%")
	check(t, err)
	check(t, b.Put(t.Context(), "log/old", []byte("entries")))
	check(t, b.Copy(t.Context(), "log/old", "log/new"))
	if got, err := b.Get(t.Context(), "log/new"); string(got) != "entries" {
		t.Errorf("the copy = %q, %v, want the source's contents", got, err)
	}
	if err := b.Copy(t.Context(), "log/missing", "log/other"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing source: error = %v, want %v", err, fs.ErrNotExist)
	}
}

func TestS3ContractsAgainstMinIO(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	store := startMinIO(t)
	relay := newRelay(t, testkit.NewForwarder(t, store.base, nil), nil)
	put := disableAutoReconcile(editContract(t, readBundledContract(t, "s3-put"), s3BucketURL, relay.url+"/private"))
	remove := editContract(t, readBundledContract(t, "s3-delete"), s3BucketURL, relay.url+"/private")
	wantContent := func(t *testing.T, path, content string) response {
		t.Helper()
		got := store.call(t, 200, "GET", path, "")
		if string(got.body) != content {
			t.Fatalf("%s contains %q, want %q", path, got.body, content)
		}
		return got
	}

	t.Run("put", func(t *testing.T) {
		n := startNode(t, s3Secrets, put,
			editContract(t, put, "name: s3-put", "name: no-bucket", "/private", "/missing"),
			editContract(t, put, "name: s3-put", "name: binary", "body: payload.content", "body: base64.decode(payload.content)"))
		e := n.submit("s3-put", `{"key":"a/b c+d=e@ü%","content":"first"}`).wantSummary("completed")
		const path = "/private/a/b%20c%2Bd%3De%40%C3%BC%25"
		wantETag := func(e effect, path, content string) {
			t.Helper()
			want := fmt.Sprintf(`{"etag":%q}`, wantContent(t, path, content).header.Get("ETag"))
			if got := e.wantRef("").Result; string(got) != want {
				t.Errorf("result = %s, want %s", got, want)
			}
		}
		wantETag(e, path, "first")
		n.submit("s3-put", `{"key":"a/b c+d=e@ü%","content":"second"}`).wantSummary("no_effect")
		wantContent(t, path, "first")
		n.submit("no-bucket", `{"key":"a","content":"x"}`).wantSummary("no_effect")
		n.submit("binary", `{"key":"binary","content":"AP8="}`).wantSummary("completed")
		wantContent(t, "/private/binary", "\x00\xff")

		relay.injectFault(loseResponse)
		e = n.reconcile(n.submit("s3-put", `{"key":"lost","content":"x"}`).wantResponseLost()).wantSummary("completed")
		wantETag(e, "/private/lost", "x")

		// effectd's request is lost, and then another client stores the same content under the same
		// object key.
		relay.injectFault(loseRequest)
		e = n.submit("s3-put", `{"key":"foreign","content":"x"}`).wantResponseLost()
		store.call(t, 200, "PUT", "/private/foreign", "x")
		n.reconcile(e).wantSummary("unknown")
	})

	t.Run("delete", func(t *testing.T) {
		n := startNode(t, s3Secrets, editContract(t, remove, "/private", "/versioned"))
		store.call(t, 200, "PUT", "/versioned", "")
		store.call(t, 200, "PUT", "/versioned?versioning=", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
		// A GET of this object would exceed the response size limit.
		large := strings.Repeat("x", 2<<20)
		storeAndDelete := func(key string, l networkFault) effect {
			h := store.call(t, 200, "PUT", "/versioned/"+key, large).header
			relay.injectFault(l)
			return n.submit("s3-delete", fmt.Sprintf(`{"key":%q}`, key),
				"--precondition", fmt.Sprintf(`{"etag":%q,"version_id":%q}`, h.Get("ETag"), h.Get("X-Amz-Version-Id")))
		}
		storeAndDelete("plain", noLoss).wantSummary("completed")
		store.call(t, 404, "HEAD", "/versioned/plain", "")
		n.reconcile(storeAndDelete("kept", loseRequest).wantResponseLost()).wantSummary("unknown")

		// Removing the delete marker makes the deleted version current again.
		undone := storeAndDelete("undone", loseResponse).wantResponseLost()
		marker := store.call(t, 404, "HEAD", "/versioned/undone", "").header.Get("X-Amz-Version-Id")
		store.call(t, 204, "DELETE", "/versioned/undone?versionId="+marker, "")
		store.call(t, 200, "HEAD", "/versioned/undone", "")
		n.reconcile(undone).wantSummary("unknown")

		e := storeAndDelete("restored", loseResponse).wantResponseLost()
		store.call(t, 200, "PUT", "/versioned/restored", large)
		n.reconcile(e).wantSummary("unknown")
	})

	t.Run("probe finds that If-Match is ignored", func(t *testing.T) {
		store.call(t, 200, "PUT", "/private/probed", "x")
		newNode(t, s3Secrets, remove).wantProbeVerdicts(1, map[string]string{"precondition": "does not hold"}, "--payload", `{"key":"probed"}`)
		store.call(t, 404, "HEAD", "/private/probed", "")
	})

	t.Run("probe confirms the query", func(t *testing.T) {
		newNode(t, s3Secrets, put).wantProbeVerdicts(0, map[string]string{"query_finds_effect": "holds", "query_ignores_others": "holds"},
			"--payload", `{"key":"queried","content":"x"}`)
	})

	// nginx retries a PUT if its response is lost. The retry fails with status 412 because the
	// first request has already created the object, so effectd must not record the outcome as
	// `no_effect`.
	t.Run("repeated by nginx", func(t *testing.T) {
		address := freeAddress()
		startNginx(t, t.TempDir(), address, fmt.Sprintf(`
			upstream store { server %[2]s max_fails=0; server %[2]s max_fails=0; }
			server { listen %[1]s; location / { proxy_set_header Host $http_host; proxy_pass http://store; } }`,
			address, strings.TrimPrefix(relay.url, "http://")))
		n := startNode(t, s3Secrets, editContract(t, put, relay.url, "http://"+address))
		before, _ := relay.counts()
		relay.injectFault(loseResponse)
		e := n.submit("s3-put", `{"key":"repeated","content":"x"}`).wantSummary("unknown")
		if after, _ := relay.counts(); after != before+2 || e.Evidence.Status != 412 {
			t.Fatalf("want 2 requests and status 412, got %d: %s", after-before, e.text)
		}
		relay.resetWriteCount(string(e.IdempotencyKey))
		n.reconcile(e).wantSummary("completed")
	})
}
