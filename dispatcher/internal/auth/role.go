package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events/webidentity"
)

// A RoleSource obtains and caches the temporary credentials of one AWS role. It is safe for
// concurrent use.
type RoleSource struct {
	*webidentity.Role
	url    string
	client *httpcall.Client
}

// NewRoleSource returns a RoleSource that uses client to connect to the STS at the given URL.
func NewRoleSource(arn, url string, client *httpcall.Client) *RoleSource {
	return &RoleSource{Role: webidentity.NewRole(arn, "effectd"), url: url, client: client}
}

// Obtain returns the cached credentials, or exchanges the token for new ones before opts.Deadline.
func (s *RoleSource) Obtain(ctx context.Context, token string, opts httpcall.Options) (aws.Credentials, error) {
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	opts.Client = s.client
	post := func(ctx context.Context, form []byte) (int, []byte, error) {
		a := httpcall.Do(ctx, httpcall.Call{Method: "POST", URL: s.url, Header: [][2]string{{"Content-Type", webidentity.ContentType}}, Body: form}, opts)
		if a.Sent != httpcall.Answered {
			return 0, nil, errors.New(a.Detail)
		}
		return a.Status, a.Body, nil
	}
	c, err := s.Credentials(ctx, webidentity.Exchange{Now: opts.Now, Token: func() (string, error) { return token, nil }, Post: post})
	if refusal, ok := errors.AsType[*webidentity.Refusal](err); ok && refusal.Status/100 == 4 {
		err = fmt.Errorf("%w; check auth.role_arn, the token, and that the role trusts the token's issuer", err)
	}
	if err != nil {
		return c, fmt.Errorf("exchange the web identity token: %w", err)
	}
	return c, nil
}

// IsRejectedByAWS reports whether a response may mean that temporary credentials are no longer
// valid. Most services then respond with 403, but S3 responds with 400.
func IsRejectedByAWS(a httpcall.Answer) bool {
	return a.Status == http.StatusUnauthorized || a.Status == http.StatusForbidden ||
		a.Status == http.StatusBadRequest && (bytes.Contains(a.Body, []byte("Token")) || bytes.Contains(a.Body, []byte("UnrecognizedClient")))
}
