// Package webidentity exchanges a token for the temporary credentials of an AWS role, with the
// AssumeRoleWithWebIdentity action of the Security Token Service (STS). Backups and operations both
// use it.
//
// The package reads neither the environment nor any file, and performs no I/O of its own. Each
// [Role] has its own credentials, so an operation never gets those of a backup.
package webidentity

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"golang.org/x/net/http/httpguts"
)

const (
	// renewalMargin is how long before their expiry credentials are renewed. For short-lived
	// credentials, the margin is half of their lifetime.
	renewalMargin = 5 * time.Minute
	// retryDelay is the time between attempts to renew credentials that are still valid.
	retryDelay = 10 * time.Second
	// maxRecent is the number of credentials that are remembered for [Role.Secrets].
	maxRecent = 4
)

// ContentType is the media type of the request that [Exchange.Post] sends.
const ContentType = "application/x-www-form-urlencoded"

// AmazonURL returns the address of Amazon's STS in a region.
func AmazonURL(region string) string {
	if strings.HasPrefix(region, "cn-") {
		return "https://sts." + region + ".amazonaws.com.cn/"
	}
	return "https://sts." + region + ".amazonaws.com/"
}

// A Role caches the temporary credentials of one role. It is safe for concurrent use.
type Role struct {
	arn, session string
	exchanging   chan struct{} // used as a mutex that callers can stop waiting for

	mu      sync.Mutex
	cached  aws.Credentials
	renewAt time.Time
	recent  []aws.Credentials
}

// NewRole returns a role without credentials. The ARN may be empty for a store such as MinIO, which
// can take the permissions from the token.
func NewRole(arn, session string) *Role {
	return &Role{arn: arn, session: session, exchanging: make(chan struct{}, 1)}
}

// An Exchange supplies the inputs and the I/O for renewing credentials.
type Exchange struct {
	Now   func() time.Time
	Token func() (string, error)
	// Post sends a request to the STS, and returns its complete response.
	Post func(ctx context.Context, form []byte) (status int, body []byte, err error)
}

// Credentials returns the cached credentials, or renews them. If the renewal fails, the cached
// credentials are used until they expire. Concurrent callers share one exchange.
func (r *Role) Credentials(ctx context.Context, x Exchange) (aws.Credentials, error) {
	if c, ok := r.freshCredentials(x.Now()); ok {
		return c, nil
	}
	select {
	case r.exchanging <- struct{}{}:
		defer func() { <-r.exchanging }()
	case <-ctx.Done():
		return r.fallBack(x.Now(), errors.New("an earlier request to the STS is still in flight"))
	}
	if c, ok := r.freshCredentials(x.Now()); ok {
		return c, nil
	}
	c, err := r.assume(ctx, x)
	if err != nil {
		return r.fallBack(x.Now(), err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cached, r.renewAt = c, time.Time{}
	if lifetime := c.Expires.Sub(x.Now()); lifetime > 0 {
		r.renewAt = c.Expires.Add(-min(renewalMargin, lifetime/2))
	}
	r.recent = append(r.recent[max(0, len(r.recent)+1-maxRecent):], c)
	return c, nil
}

func (r *Role) freshCredentials(now time.Time) (aws.Credentials, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cached, now.Before(r.renewAt)
}

// fallBack returns the cached credentials if they have not expired, and otherwise err.
func (r *Role) fallBack(now time.Time, err error) (aws.Credentials, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !now.Before(r.cached.Expires) {
		return aws.Credentials{}, err
	}
	r.renewAt = now.Add(min(retryDelay, r.cached.Expires.Sub(now)/2))
	return r.cached, nil
}

// Drop evicts credentials that a service rejected. It does nothing if newer ones are cached.
func (r *Role) Drop(c aws.Credentials) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cached == c {
		r.cached, r.renewAt = aws.Credentials{}, time.Time{}
	}
}

// Secrets returns the parts of the most recent credentials, so that the caller can redact them from
// responses.
func (r *Role) Secrets() (values []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.recent {
		values = append(values, c.AccessKeyID, c.SecretAccessKey, c.SessionToken)
	}
	return values
}

// A Refusal is a response of the STS that has no usable credentials.
type Refusal struct {
	Status int
	Code   string // such as InvalidIdentityToken; may be empty
	// Message is free text from the STS. Error omits it, because it could echo part of the token.
	Message string
}

func (r *Refusal) Error() string {
	if r.Code == "" {
		return fmt.Sprintf("the STS responded with status %d, and issued no credentials", r.Status)
	}
	return fmt.Sprintf("the STS responded with status %d (%s)", r.Status, r.Code)
}

var errorCodePattern = regexp.MustCompile(`^[A-Z][A-Za-z]{1,63}$`)

func (r *Role) assume(ctx context.Context, x Exchange) (aws.Credentials, error) {
	token, err := x.Token()
	if err != nil {
		return aws.Credentials{}, err
	}
	token = strings.TrimSpace(token)
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "RoleSessionName": {r.session}, "WebIdentityToken": {token}}
	if r.arn != "" {
		form.Set("RoleArn", r.arn)
	}
	status, body, err := x.Post(ctx, []byte(form.Encode()))
	if err != nil {
		return aws.Credentials{}, err
	}
	var reply struct {
		Error       struct{ Code, Message string }
		Credentials struct {
			AccessKeyID                               string `xml:"AccessKeyId"`
			SecretAccessKey, SessionToken, Expiration string
		} `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	err = xml.Unmarshal(body, &reply)
	issued := reply.Credentials
	c := aws.Credentials{AccessKeyID: strings.TrimSpace(issued.AccessKeyID), SecretAccessKey: strings.TrimSpace(issued.SecretAccessKey),
		SessionToken: strings.TrimSpace(issued.SessionToken)}
	// Credentials without a readable expiry are used only once.
	c.Expires, _ = time.Parse(time.RFC3339, strings.TrimSpace(issued.Expiration))
	if err == nil && status/100 == 2 && c.HasKeys() && httpguts.ValidHeaderFieldValue(c.AccessKeyID+c.SessionToken) {
		return c, nil
	}
	refusal := &Refusal{Status: status, Message: strings.Join(slices.DeleteFunc(strings.Fields(reply.Error.Message), func(word string) bool {
		return token != "" && strings.Contains(word, token)
	}), " ")}
	if errorCodePattern.MatchString(reply.Error.Code) {
		refusal.Code = reply.Error.Code
	}
	return aws.Credentials{}, refusal
}
