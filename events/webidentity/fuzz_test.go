package webidentity

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// A response of the STS yields credentials only if it is a success, a truncated response never
// yields different credentials, and a refusal never repeats the token.
func FuzzResponse(f *testing.F) {
	const token = "t0k.3n"
	const issued = `<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey>` +
		`<SessionToken> a&amp;b </SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>`
	f.Add(issued, uint16(200), uint16(140))
	f.Add(issued, uint16(403), uint16(0))
	f.Add(`<R><Error><Code>InvalidIdentityToken</Code><Message>bad token "`+token+`"</Message></Error></R>`, uint16(400), uint16(9))
	f.Fuzz(func(t *testing.T, body string, status, cut uint16) {
		assume := func(body string) (aws.Credentials, error) {
			return NewRole("", "session").assume(t.Context(), Exchange{
				Token: func() (string, error) { return token, nil },
				Post:  func(context.Context, []byte) (int, []byte, error) { return int(status), []byte(body), nil }})
		}
		whole, err := assume(body)
		if refusal, ok := errors.AsType[*Refusal](err); ok && strings.Contains(refusal.Error()+refusal.Message, token) {
			t.Errorf("refusal = %+v, want it without the token", *refusal)
		}
		if err == nil && (status/100 != 2 || !whole.HasKeys() || strings.ContainsAny(whole.AccessKeyID+whole.SessionToken, "\r\n")) {
			t.Errorf("credentials = %+v for status %d, want a refusal", whole, status)
		}
		part, cutErr := assume(body[:int(cut)%(len(body)+1)])
		if cutErr == nil && (err != nil || part.AccessKeyID != whole.AccessKeyID || part.SecretAccessKey != whole.SecretAccessKey ||
			part.SessionToken != whole.SessionToken || !part.Expires.Equal(whole.Expires)) {
			t.Errorf("credentials from a truncated response = %+v, want a refusal or %+v", part, whole)
		}
	})
}
