package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/effectd/effectd/events/base/wait"
)

const (
	connectTimeout  = 5 * time.Second
	responseTimeout = 15 * time.Second // from the end of the request to the response's header
	requestTimeout  = 2 * time.Minute
	maxAttempts     = 3
	retryDelay      = 50 * time.Millisecond
	// maxBodyBytes limits the memory that one response can use.
	maxBodyBytes = 1 << 30
	// maxIdleConnections lets concurrent requests reuse their connections.
	maxIdleConnections = 16
)

const copySourceHeader = "X-Amz-Copy-Source"

var client = &http.Client{
	Timeout:       requestTimeout,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	Transport: &renewingTransport{pool: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout: connectTimeout, ResponseHeaderTimeout: responseTimeout, IdleConnTimeout: 10 * time.Second, DisableCompression: true,
		MaxIdleConnsPerHost: maxIdleConnections}},
}

// A request is one call of the S3 API. Every request is idempotent.
type request struct {
	action string // a verb for error messages
	method string
	name   string // empty for a listing
	query  url.Values
	header map[string]string
	body   []byte
}

type response struct {
	status int
	body   []byte
}

// statusClientClosed is a proxy's status for a request that it takes for canceled.
const statusClientClosed = 499

// isTransient reports whether a failure concerns only this attempt, and not the object or the
// permissions. S3 reports several such failures with the status 400, 403 or 409.
func (r response) isTransient() bool {
	switch r.status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, statusClientClosed:
		return true
	}
	var refused refusal
	_ = xml.Unmarshal(r.body, &refused) // without a code, the status decides
	switch refused.Code {
	case "OperationAborted", "ConditionalRequestConflict", // another request was in progress
		"RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch", // the body did not arrive intact
		"RequestTimeTooSkewed", "ExpiredToken", "TokenRefreshRequired", // a retry gets a new signature
		"SlowDown", "Throttling", "ThrottlingException", "RequestThrottled", "RequestLimitExceeded":
		return true
	}
	return r.status >= http.StatusInternalServerError
}

// do sends a request, and retries it after a broken connection or a transient failure. It does not
// retry after its own timeout, so that a silent store delays the caller only once.
func (b *Bucket) do(ctx context.Context, r request) (response, error) {
	for attempt := 1; ; attempt++ {
		got, err := b.send(ctx, r)
		if err == nil && got.status/100 == 2 {
			return got, nil
		}
		var network net.Error
		isBroken := errors.As(err, &network) && !network.Timeout()
		transient := isBroken || errors.Is(err, io.ErrUnexpectedEOF) || got.isTransient()
		if transient && attempt < maxAttempts && wait.For(ctx, time.Duration(attempt*attempt)*retryDelay) {
			continue
		}
		if err != nil {
			err = unavailableError{cause: err}
		} else if err = b.explainRefusal(r, got); !errors.Is(err, fs.ErrNotExist) {
			err = unavailableError{cause: err, isRefusal: !transient}
		}
		return response{}, fmt.Errorf("%s %s: %w", r.action, b.URL(r.name), err)
	}
}

func (b *Bucket) send(ctx context.Context, r request) (response, error) {
	credentials, err := b.config.credentials(ctx)
	if err != nil {
		return response{}, err
	}
	u := b.config.bucketURL(b.name)
	if r.name != "" {
		u.Path += "/" + b.prefix + r.name
	}
	u.Path = cmp.Or(u.Path, "/")
	u.RawPath, u.RawQuery = escapePath(u.Path), r.query.Encode()
	call, err := http.NewRequestWithContext(ctx, r.method, u.String(), bytes.NewReader(r.body))
	if err != nil {
		return response{}, err
	}
	for name, value := range r.header {
		call.Header.Set(name, value)
	}
	if r.method == http.MethodPut && r.header[copySourceHeader] == "" { // a bucket with Object Lock requires an upload's checksum
		sum := md5.Sum(r.body)
		call.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	sum := sha256.Sum256(r.body)
	digest := hex.EncodeToString(sum[:])
	call.Header.Set("X-Amz-Content-Sha256", digest)
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err := signer.SignHTTP(ctx, credentials, call, digest, "s3", b.config.region, now()); err != nil {
		return response{}, err
	}
	return exchange(call)
}

// escapePath escapes every reserved character of a path, as S3 does when it verifies a signature.
func escapePath(path string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(path))
}

func now() time.Time { return time.Now() } //nolint:forbidigo // signatures and credentials expire by the wall clock

func exchange(call *http.Request) (response, error) {
	got, err := client.Do(call)
	var failed *url.Error
	if errors.As(err, &failed) {
		return response{}, fmt.Errorf("no response from %s: %w", call.URL.Host, withoutURL{failed})
	}
	if err != nil {
		return response{}, err
	}
	defer func() { _ = got.Body.Close() }()
	var body bytes.Buffer
	body.Grow(int(min(max(got.ContentLength, 0), 64<<20)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(got.Body, maxBodyBytes+1)); err != nil {
		return response{}, fmt.Errorf("incomplete response from %s: %w", call.URL.Host, err)
	}
	if body.Len() > maxBodyBytes {
		return response{}, fmt.Errorf("the response from %s exceeds %d bytes", call.URL.Host, maxBodyBytes)
	}
	return response{got.StatusCode, body.Bytes()}, nil
}

// withoutURL omits the request's URL from an error's message, because the caller names the object.
type withoutURL struct{ err *url.Error }

func (e withoutURL) Error() string { return e.err.Err.Error() }
func (e withoutURL) Unwrap() error { return e.err }

// A refusal is the body of an error response.
type refusal struct{ Code, Message, Region string }

func (r refusal) describe(status int) string {
	if r.Code == "" {
		return fmt.Sprintf("HTTP status %d", status)
	}
	return strings.TrimSuffix(fmt.Sprintf("%.100s: %.300s", r.Code, strings.Join(strings.Fields(r.Message), " ")), ": ")
}

// explainRefusal returns the error for a response that reports a failure (invariant O3).
func (b *Bucket) explainRefusal(r request, got response) error {
	var refused refusal
	_ = xml.Unmarshal(got.body, &refused) // without a code, the status describes the failure
	detail := refused.describe(got.status)
	switch refused.Code {
	case "NoSuchKey":
		if r.name != "" {
			return missingObjectError{}
		}
	case "InvalidObjectState":
		return fmt.Errorf("%w (%s)", ErrColdStorage, detail)
	case "NoSuchBucket":
		return fmt.Errorf("bucket %s does not exist; create the bucket, or check the URL and AWS_ENDPOINT_URL", b.name)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId", "ExpiredToken":
		return fmt.Errorf("the store rejected the credentials (%s); check %s", detail, b.config.credentialVariables)
	case "AccessDenied":
		return fmt.Errorf("access denied (%s); check %s, and that these credentials may list, read, write and delete objects there",
			detail, b.config.credentialVariables)
	case "PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException":
		return fmt.Errorf("the bucket is not in region %s (%s); set AWS_REGION to %s", b.config.region, detail, cmp.Or(refused.Region, "the bucket's region"))
	}
	if got.status == http.StatusInsufficientStorage || strings.Contains(refused.Code, "QuotaExceeded") {
		return fmt.Errorf("the store is full (%s); free some space or raise the quota", detail)
	}
	return fmt.Errorf("the store refused the request (%s)", detail)
}

// ErrUnavailable matches the error of a request that failed, unless the object does not exist.
var ErrUnavailable = errors.New("the object store is unavailable")

// ErrRefused means that the store has responded, and that a retry would not help. The error also
// matches [ErrUnavailable].
var ErrRefused = errors.New("the object store refused the request")

// ErrColdStorage means that an object exists, but must be restored before it can be read. The error
// also matches [ErrUnavailable].
var ErrColdStorage = errors.New("the object is in cold storage")

// An unavailableError hides the type of its cause, so that a missing local file, such as a token
// file, is not mistaken for a missing object.
type unavailableError struct {
	cause     error
	isRefusal bool
}

func (e unavailableError) Error() string { return e.cause.Error() }
func (unavailableError) Unwrap() error   { return ErrUnavailable }

// Is exposes only these causes, because a missing credentials file must not look like a missing object.
func (e unavailableError) Is(target error) bool {
	if target == ErrRefused {
		return e.isRefusal
	}
	return target == ErrColdStorage && errors.Is(e.cause, target)
}

type missingObjectError struct{}

func (missingObjectError) Error() string { return "the object does not exist" }
func (missingObjectError) Unwrap() error { return fs.ErrNotExist }
