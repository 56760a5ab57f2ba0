package console

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	challengePath = "/sign-in/challenges"
	linkPath      = "/sign-in/links"
)

// wish is what a user signs to be let in. No other statement of effectd has its members.
type wish struct {
	V       int    `json:"v"`
	Purpose string `json:"purpose"`
	// host and port, so that no other console can pass it on
	Console   string       `json:"console"`
	Challenge string       `json:"challenge"`
	User      events.Actor `json:"user"`
}

const purpose = "sign in to the console"

// link is the reply to a wish.
type link struct {
	Path string `json:"path"`
}

// Link asks a console for a link that signs a user in once, within a minute. sign signs with the
// user's key.
func Link(ctx context.Context, c *http.Client, console string, user events.Actor, sign func(text string) (policy.Signed, error)) (string, error) {
	at, err := url.Parse(console)
	if err != nil {
		return "", fmt.Errorf("the address of the console: %w", err)
	}
	challenge, err := post[string](ctx, c, console+challengePath, nil)
	if err != nil {
		return "", err
	}
	signed, err := sign(string(events.CanonicalOf(wish{V: 1, Purpose: purpose, Console: at.Host, Challenge: challenge, User: user})))
	if err != nil {
		return "", err
	}
	made, err := post[link](ctx, c, console+linkPath, events.CanonicalOf(signed))
	return console + made.Path, err
}

func post[Reply any](ctx context.Context, c *http.Client, to string, body []byte) (reply Reply, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	answer, err := c.Do(r)
	if err != nil {
		return reply, fmt.Errorf("ask the console: %w", err)
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	if err == nil && answer.StatusCode != http.StatusOK {
		return reply, errors.New(strings.TrimSpace(string(text)))
	}
	if err == nil {
		err = json.Unmarshal(text, &reply)
	}
	if err != nil {
		return reply, fmt.Errorf("what the console answers is no answer of one: %w", err)
	}
	return reply, nil
}

// challenge gives a text to sign.
func (s *Console) challenge(w http.ResponseWriter, _ *http.Request) {
	text, ok := s.sessions.challenge()
	if !ok {
		http.Error(w, "too many ask for a link at present: try again in half a minute", http.StatusTooManyRequests)
		return
	}
	answer(w, text)
}

// link makes a link for who has signed a challenge with the key of a user of the ledger.
func (s *Console) link(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 16<<10))
	var signed policy.Signed
	var wanted wish
	if err == nil {
		err = json.Unmarshal(body, &signed, json.RejectUnknownMembers(true))
	}
	if err == nil {
		err = json.Unmarshal([]byte(signed.Statement), &wanted, json.RejectUnknownMembers(true))
	}
	if err != nil || wanted.V != 1 || wanted.Purpose != purpose {
		http.Error(w, "this is no request for a link of this version: use the effectd program of the node", http.StatusBadRequest)
		return
	}
	tenant, principal, _ := strings.Cut(string(wanted.User), "/")
	user, known := s.node.State().User(wanted.User)
	switch {
	case wanted.Console != r.Host:
		http.Error(w, "this was signed for another console", http.StatusForbidden)
	case !s.sessions.signed(wanted.Challenge):
		http.Error(w, "the challenge is not open any more: ask again", http.StatusForbidden)
	case !known || user.Expired(s.node.Now()) || !signedBy(signed, user.PublicKey):
		http.Error(w, "the ledger does not know this key as that of "+string(wanted.User), http.StatusForbidden)
	default:
		secret, ok := s.sessions.offer(endpoint.Caller{Tenant: events.Tenant(tenant), Principal: events.Principal(principal)}, user.PublicKey)
		if !ok {
			http.Error(w, "too many links are open at present: try again in a minute", http.StatusTooManyRequests)
			return
		}
		answer(w, link{Path: "/sign-in/" + secret})
	}
}

// signedBy reports whether a text was signed with the key of a user.
func signedBy(s policy.Signed, key string) bool {
	pair, err := nkeys.FromPublicKey(key)
	if err != nil {
		return false
	}
	signature, err := base64.StdEncoding.DecodeString(s.Signature)
	return err == nil && pair.Verify([]byte(s.Statement), signature) == nil
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.MarshalWrite(w, v)
}
