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
	// Escape semicolons, because the signer rebuilds the query and drops the parameters that
	// package url rejects.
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
	// Create a signer for each call, because a signer caches derived keys by access key id and
	// would miss a rotated secret.
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = isS3 })
	credentials := aws.Credentials{AccessKeyID: s.AccessKeyID, SecretAccessKey: s.SecretAccessKey, SessionToken: s.SessionToken}
	if err := signer.SignHTTP(ctx, credentials, r, bodyHash, s.Service, s.Region, now); err != nil {
		return signed, "", errors.New("sign the request: the AWS credentials are not usable")
	}
	if r.Host != "" {
		u.Host = r.Host // the signer omits a default port
	}
	if slices.ContainsFunc(strings.Split(u.Path, "/"), func(segment string) bool { return segment == "." || segment == ".." }) {
		u.RawPath = givenPath // a proxy would resolve dot segments between unescaped slashes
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

// escapeS3Path percent-encodes every byte except unreserved characters and slashes, without double
// encoding. S3 verifies the signature against this encoding of the decoded path.
func escapeS3Path(path string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(path))
}
