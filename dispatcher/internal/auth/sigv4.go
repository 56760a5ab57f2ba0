package auth

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/effectd/effectd/dispatcher/httpcall"
)

// SigV4 signs requests with AWS Signature Version 4.
type SigV4 struct {
	Service, Region                            string
	AccessKeyID, SecretAccessKey, SessionToken string
}

// Sign returns a signed copy of the call, and the signature. The copy's URL is in the canonical
// form that was signed, so that every verifier computes the same signature.
func (s SigV4) Sign(ctx context.Context, call httpcall.Call, now time.Time) (signed httpcall.Call, signature string, err error) {
	u, err := url.Parse(call.URL)
	if err != nil {
		return signed, "", errors.New("sign the request: malformed URL")
	}
	// Escape semicolons first. The signer rebuilds the query string, and would drop any parameter
	// that contains a semicolon because net/url refuses to parse it.
	u.RawQuery = strings.ReplaceAll(u.RawQuery, ";", "%3B")
	if _, err := url.ParseQuery(u.RawQuery); err != nil {
		return signed, "", errors.New("sign the request: the URL's query is malformed; write a literal % as %25")
	}
	r := &http.Request{Method: call.Method, URL: u, Header: http.Header{}, ContentLength: int64(len(call.Body))}
	for _, field := range call.Header {
		r.Header.Add(field[0], field[1])
	}
	sum := sha256.Sum256(call.Body)
	bodyHash, givenPath, isS3 := hex.EncodeToString(sum[:]), u.RawPath, s.Service == "s3"
	if isS3 {
		u.RawPath = escapeS3Path(u.Path)
		r.Header.Set("X-Amz-Content-Sha256", bodyHash)
	}
	// Create a new signer for each call. A signer caches derived keys by access key ID, so it would
	// keep using the old key after the secret has been rotated.
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = isS3 })
	credentials := aws.Credentials{AccessKeyID: s.AccessKeyID, SecretAccessKey: s.SecretAccessKey, SessionToken: s.SessionToken}
	if err := signer.SignHTTP(ctx, credentials, r, bodyHash, s.Service, s.Region, now); err != nil {
		return signed, "", errors.New("sign the request: the AWS credentials are not usable")
	}
	if r.Host != "" {
		u.Host = r.Host // the signer strips the default port from the host
	}
	if slices.ContainsFunc(strings.Split(u.Path, "/"), func(segment string) bool { return segment == "." || segment == ".." }) {
		u.RawPath = givenPath // otherwise a proxy could resolve the "." and ".." segments
	}
	signed = httpcall.Call{Method: call.Method, URL: u.String(), Body: call.Body}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		for _, value := range r.Header[name] {
			signed.Header = append(signed.Header, [2]string{name, value})
		}
	}
	_, signature, _ = strings.Cut(r.Header.Get("Authorization"), "Signature=")
	return signed, signature, nil
}

// escapeS3Path percent-encodes a path in the way that S3 does when it verifies a signature. Every
// byte of the decoded path is encoded exactly once, except for unreserved characters and slashes,
// which are left as they are.
func escapeS3Path(path string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(path))
}
