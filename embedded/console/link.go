package console

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

const (
	challengePath = "/sign-in/challenges"
	linkPath      = "/sign-in/links"
)

// A signInStatement is the statement that a user signs in order to sign in. No other effectd
// statement has the same set of fields.
type signInStatement struct {
	V       int    `json:"v"`
	Purpose string `json:"purpose"`
	// Console is the console's host and port. It is covered by the signature so that another
	// console cannot relay the statement.
	Console   string       `json:"console"`
	Challenge string       `json:"challenge"`
	User      events.Actor `json:"user"`
}

const signInPurpose = "sign in to the console"

// linkResponse is the response to a signed signInStatement.
type linkResponse struct {
	Path string `json:"path"`
}

// Link asks a console for a sign-in link. The link can be used once and is valid for one minute.
// The `sign` function must sign the given text with the user's key.
//
// The caller may prove that it has read `token` from the node's data directory. A console that
// requires single sign-on issues no other link. The peer's address would prove nothing, because a
// proxy or a tunnel also connects from the node's machine.
func Link(ctx context.Context, c *http.Client, console, token string, user events.Actor, sign func(text string) (policy.Signed, error)) (string, error) {
	at, err := url.Parse(console)
	if err != nil {
		return "", fmt.Errorf("parse console URL: %w", err)
	}
	challenge, err := post[string](ctx, c, console+challengePath, nil)
	if err != nil {
		return "", err
	}
	signed, err := sign(string(events.CanonicalOf(signInStatement{V: 1, Purpose: signInPurpose, Console: at.Host, Challenge: challenge, User: user})))
	if err != nil {
		return "", err
	}
	issued, err := post[linkResponse](ctx, c, console+linkPath+"?proof="+localProof(token, challenge), events.CanonicalOf(signed))
	return console + issued.Path, err
}

func localProof(token, challenge string) string {
	mac := hmac.New(sha256.New, []byte(token))
	mac.Write([]byte(challenge))
	return hex.EncodeToString(mac.Sum(nil))
}

func post[Reply any](ctx context.Context, c *http.Client, to string, body []byte) (reply Reply, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	resp, err := c.Do(r)
	if err != nil {
		return reply, fmt.Errorf("contact the console: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err == nil && resp.StatusCode != http.StatusOK {
		return reply, errors.New(strings.TrimSpace(string(text)))
	}
	if err == nil {
		err = json.Unmarshal(text, &reply)
	}
	if err != nil {
		return reply, fmt.Errorf("invalid response from the console: %w", err)
	}
	return reply, nil
}

// serveChallenge issues a sign-in challenge.
func (c *Console) serveChallenge(w http.ResponseWriter, _ *http.Request) {
	text, ok := c.sessions.newChallenge()
	if !ok {
		http.Error(w, "too many pending sign-in requests; try again in 30 seconds", http.StatusTooManyRequests)
		return
	}
	writeJSON(w, text)
}

// serveLink issues a sign-in link in exchange for a challenge signed with a user's key.
func (c *Console) serveLink(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 16<<10))
	var signed policy.Signed
	var statement signInStatement
	if err == nil {
		err = json.Unmarshal(body, &signed, json.RejectUnknownMembers(true))
	}
	if err == nil {
		err = json.Unmarshal([]byte(signed.Statement), &statement, json.RejectUnknownMembers(true))
	}
	if err != nil || statement.V != 1 || statement.Purpose != signInPurpose {
		http.Error(w, "the sign-in request is invalid or unsupported; use the same version of effectd as the node", http.StatusBadRequest)
		return
	}
	isLocal := c.localToken != "" && hmac.Equal([]byte(r.URL.Query().Get("proof")), []byte(localProof(c.localToken, statement.Challenge)))
	user, known := c.node.State().User(statement.User)
	switch {
	case statement.Console != r.Host:
		http.Error(w, "the sign-in request was signed for a different console", http.StatusForbidden)
	case !c.sessions.consumeChallenge(statement.Challenge):
		http.Error(w, "the sign-in challenge has expired or was already used; try again", http.StatusForbidden)
	case !known || user.Expired(c.node.Now()) || !isSignedBy(signed, user.PublicKey):
		http.Error(w, "this key is not valid for user "+string(statement.User), http.StatusForbidden)
	case c.isSSORequired() && !isLocal:
		http.Error(w, "this console requires single sign-on; open it in a browser, or run effectd console --data DIR on the node's machine", http.StatusForbidden)
	default:
		g := c.newGrant(user)
		g.IsLocal = isLocal
		secret, ok := c.sessions.newSignInLink(g)
		if !ok {
			http.Error(w, "too many unused sign-in links; try again in a minute", http.StatusTooManyRequests)
			return
		}
		writeJSON(w, linkResponse{Path: "/sign-in/" + secret})
	}
}

// isSignedBy reports whether the signature in s is valid for the given public key.
func isSignedBy(s policy.Signed, key string) bool {
	pair, err := nkeys.FromPublicKey(key)
	if err != nil {
		return false
	}
	signature, err := base64.StdEncoding.DecodeString(s.Signature)
	return err == nil && pair.Verify([]byte(s.Statement), signature) == nil
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.MarshalWrite(w, v)
}
