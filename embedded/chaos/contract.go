package chaos

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// send is where a contract sends a payload, and how its sends are told apart.
type send struct {
	url    *url.URL
	method string
	key    string         // header of the idempotency key
	bound  events.Amounts // what one costs at most
}

// errNotTried: this contract cannot be tried out.
var errNotTried = errors.New("this contract cannot be tried out")

// sendOf renders the send of a payload, without its secrets.
func sendOf(c *operation.Contract, payload, precondition events.Raw) (send, error) {
	if c.Kind != operation.KindHTTP {
		return send{}, fmt.Errorf("%w: its adapter is %s; faults are made between the node and a service over HTTP", errNotTried, c.Kind)
	}
	if c.KeyHeader() == "" {
		return send{}, fmt.Errorf("%w: its sends have no idempotency key of the ledger, by which they are counted", errNotTried)
	}
	p, err := operation.ParsePayload(payload)
	if err == nil {
		err = c.Validate(p)
	}
	if err != nil {
		return send{}, fmt.Errorf("payload: %w", err)
	}
	if err := c.CheckPrecondition(precondition); err != nil {
		return send{}, fmt.Errorf("precondition: %w", err)
	}
	resource, err := c.Resource(p)
	if err != nil {
		return send{}, err
	}
	bound, err := c.Bound(p)
	if err != nil {
		return send{}, err
	}
	call, err := c.HTTPSend(operation.Input{Payload: p, Precondition: precondition, Resource: resource, EffectID: "effect", IdempotencyKey: "key",
		Secret: func(string) (string, bool) { return "secret", true }})
	if err != nil {
		return send{}, err
	}
	// The gateway forwards plain HTTP under another host name, with its own connection.
	if t := call.Transport; t != nil && (t.TLS != operation.TLS{} || t.Proxy != "" || t.Auth != nil && t.Auth.Kind == operation.AuthSigV4) {
		return send{}, fmt.Errorf("%w: faults are injected by a gateway that cannot forward adapter.tls, adapter.proxy or aws_sigv4", errNotTried)
	}
	at, err := url.Parse(call.URL)
	return send{url: at, method: call.Method, key: c.KeyHeader(), bound: bound}, err
}

// through is the text of a contract whose requests go to a gateway instead of the
// service.
func through(text string, s send, payload, precondition events.Raw, gateway string) (string, error) {
	origin := s.url.Scheme + "://" + s.url.Host
	text = strings.ReplaceAll(text, origin, "http://"+gateway)
	c, err := operation.Compile("the contract through the gateway", []byte(text))
	if err != nil {
		return "", err
	}
	got, err := sendOf(c, payload, precondition)
	if err == nil && got.url.Host != gateway {
		err = fmt.Errorf("%w: %s does not stand in it as one text", errNotTried, origin)
	}
	return text, err
}
