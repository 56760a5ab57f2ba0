package webidentity

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// A fakeSTS responds as the examples in AWS's API reference do.
type fakeSTS struct {
	now      time.Time
	lifetime time.Duration
	isDown   bool
	requests int
}

func (s *fakeSTS) exchange() Exchange {
	return Exchange{Now: func() time.Time { return s.now }, Token: func() (string, error) { return "the-token\n", nil },
		Post: func(_ context.Context, body []byte) (int, []byte, error) {
			s.requests++
			form, _ := url.ParseQuery(string(body))
			if s.isDown || form.Get("WebIdentityToken") != "the-token" || form.Get("RoleArn") != "role" || form.Get("RoleSessionName") != "session" {
				return 400, []byte("<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>bad the-token</Message></Error></ErrorResponse>"), nil
			}
			return 200, fmt.Appendf(nil, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
				<AssumeRoleWithWebIdentityResult><Credentials><SessionToken>
				session-%d
				</SessionToken><SecretAccessKey>secret</SecretAccessKey><Expiration>%s</Expiration><AccessKeyId>key-%[1]d</AccessKeyId>
				</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
				s.requests, s.now.Add(s.lifetime).Format(time.RFC3339)), nil
		}}
}

func TestCredentialsAreCachedAndRenewed(t *testing.T) {
	sts, role := &fakeSTS{now: time.Unix(1e9, 0), lifetime: time.Hour}, NewRole("role", "session")
	wantAfter := func(elapsed time.Duration, want string) aws.Credentials {
		t.Helper()
		if elapsed > 0 {
			sts.now = sts.now.Add(elapsed)
		}
		c, err := role.Credentials(t.Context(), sts.exchange())
		if c.SessionToken != want || err != nil {
			t.Errorf("session token = %q, error = %v, want %q", c.SessionToken, err, want)
		}
		return c
	}
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() { wantAfter(0, "session-1") })
	}
	callers.Wait()
	first := wantAfter(54*time.Minute, "session-1")
	sts.lifetime = time.Minute
	wantAfter(time.Minute, "session-2")
	role.Drop(first)
	role.Drop(wantAfter(29*time.Second, "session-2"))
	wantAfter(0, "session-3")
	if got := role.Secrets(); !slices.Contains(got, "session-1") || !slices.Contains(got, "key-3") || !slices.Contains(got, "secret") {
		t.Errorf("secrets = %q, want the parts of old and new credentials", got)
	}

	sts.isDown = true
	wantAfter(30*time.Second, "session-3")
	if wantAfter(time.Second, "session-3"); sts.requests != 4 {
		t.Errorf("the STS got %d requests, want 4", sts.requests)
	}
	sts.now = sts.now.Add(29 * time.Second)
	_, err := role.Credentials(t.Context(), sts.exchange())
	if got := fmt.Sprintf("%v %#[1]v", err); !strings.Contains(got, "400 (InvalidIdentityToken)") || strings.Contains(got, "the-token") {
		t.Errorf("after the expiry, error = %s, want the code without the token", got)
	}

	sts.isDown, sts.lifetime = false, -time.Minute
	wantAfter(0, "session-6")
	wantAfter(0, "session-7")
}
