package chaos

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A requestSpec describes where a contract sends its requests and how the gateway can identify
// them.
type requestSpec struct {
	url    *url.URL
	method string
	key    string         // name of the idempotency key header
	bound  events.Amounts // maximum cost of one effect
	// omitsKey is true if the request has no body, and therefore lacks the key header.
	omitsKey bool
}

// errUntestable is returned for a contract that uses features that a chaos run does not support.
var errUntestable = errors.New("this contract cannot be tested")

// renderRequestSpec renders the HTTP request that the contract would send for a payload, using
// placeholders for the secrets, and returns a description of that request.
func renderRequestSpec(c *operation.Contract, payload, precondition events.Raw) (requestSpec, error) {
	if c.Kind != operation.KindHTTP {
		return requestSpec{}, fmt.Errorf("%w: the adapter kind is %s, but faults can only be injected into HTTP requests", errUntestable, c.Kind)
	}
	if c.KeyHeader() == "" {
		return requestSpec{}, fmt.Errorf("%w: the contract does not declare an idempotency key header, which the test needs "+
			"in order to count how often each request is sent", errUntestable)
	}
	p, err := operation.ParsePayload(payload)
	if err == nil {
		err = c.Validate(p)
	}
	if err != nil {
		return requestSpec{}, fmt.Errorf("payload: %w", err)
	}
	if err := c.CheckPrecondition(precondition); err != nil {
		return requestSpec{}, fmt.Errorf("precondition: %w", err)
	}
	resource, err := c.Resource(p)
	if err != nil {
		return requestSpec{}, err
	}
	bound, err := c.Bound(p)
	if err != nil {
		return requestSpec{}, err
	}
	call, err := c.HTTPSend(operation.Input{Payload: p, Precondition: precondition, Resource: resource, EffectID: "effect", IdempotencyKey: "key",
		Secret: func(string) (string, bool) { return "secret", true }})
	if err != nil {
		return requestSpec{}, err
	}
	// These settings cannot work through the gateway, because it accepts only plain HTTP, has a
	// different host name from the service, and opens its own connection to the service.
	if t := call.Transport; t != nil && (t.TLS != operation.TLS{} || t.Proxy != "" || t.Auth != nil && t.Auth.Kind == operation.AuthSigV4) {
		return requestSpec{}, fmt.Errorf("%w: it uses adapter.tls, adapter.proxy or aws_sigv4, which the fault-injection "+
			"proxy does not support", errUntestable)
	}
	at, err := url.Parse(call.URL)
	omitsKey := !slices.ContainsFunc(call.Header, func(h [2]string) bool { return h[0] == c.KeyHeader() })
	return requestSpec{url: at, method: call.Method, key: c.KeyHeader(), omitsKey: omitsKey, bound: bound}, err
}

var keepTryingPattern = regexp.MustCompile(`(\bkeep_trying["']?\s*:\s*)(?i:true)`)

// routeThroughGateway rewrites a contract to send its requests to the gateway instead of the
// service. It turns `keep_trying` off, because a trial counts the sends of one attempt by its key.
func routeThroughGateway(text string, s requestSpec, payload, precondition events.Raw, gateway string) (string, error) {
	origin := s.url.Scheme + "://" + s.url.Host
	text = strings.ReplaceAll(text, origin, "http://"+gateway)
	text = keepTryingPattern.ReplaceAllString(text, "${1}false")
	if s.omitsKey {
		text = withKeyHeader(text)
	}
	c, err := operation.Compile("the contract rewritten for the gateway", []byte(text))
	if err != nil {
		return "", err
	}
	got, err := renderRequestSpec(c, payload, precondition)
	if err == nil && got.url.Host != gateway {
		err = fmt.Errorf("%w: the origin %s must be written literally in the contract so that the test can redirect requests "+
			"to the fault-injection proxy", errUntestable, origin)
	}
	return text, err
}

// withKeyHeader makes a contract send its key even without a body, so that the gateway can count
// the sends. The gateway removes the header again.
func withKeyHeader(text string) string {
	if flow, ok := strings.CutPrefix(strings.TrimSpace(text), "{"); ok {
		return `{"idempotency": {}, ` + flow
	}
	return text + "\nidempotency: {}\n"
}
