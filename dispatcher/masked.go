package dispatcher

import (
	"context"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
)

// MaskedSecret returns a placeholder for every secret. Use it as [operation.Input.Secret] to render
// a request for display.
func MaskedSecret(name string) (string, bool) { return "[secret " + name + "]", true }

// MaskedCall returns the call as it would be sent at the given time, except that the credentials
// added by authentication are replaced with placeholders. The call should have been rendered with
// [MaskedSecret]. MaskedCall does not perform any I/O. It returns an error if the call is not valid
// for sending.
func MaskedCall(call operation.Call, now time.Time) (operation.Call, error) {
	request := httpcall.Call{Method: call.Method, URL: call.URL, Header: call.Header, Body: call.Body}
	if err := request.Validate(); err != nil || call.Transport == nil || call.Transport.Auth == nil {
		return call, err
	}
	e := &endpoint{auth: call.Transport.Auth, secrets: operation.Held{}}
	for _, name := range call.Transport.Secrets() {
		e.secrets[name], _ = MaskedSecret(name)
	}
	masked := grant{token: "[OAuth token]"}
	masked.role.AccessKeyID, masked.role.SecretAccessKey, masked.role.SessionToken = "[temporary access key]", "[temporary secret]", "[session token]"
	request, derived, err := e.authorize(context.Background(), request, masked, now)
	for i, field := range request.Header {
		switch {
		case field[0] != "Authorization":
		case e.auth.Kind == operation.AuthBasic:
			request.Header[i][1] = "Basic base64(" + e.resolveIdentity(e.auth.User) + ":" + e.secrets[e.auth.Password] + ")"
		case e.auth.Kind == operation.AuthSigV4:
			request.Header[i][1] = strings.Replace(field[1], derived, "[signature]", 1)
		}
	}
	call.URL, call.Header, call.Secrets = request.URL, request.Header, e.secrets
	return call, err
}
