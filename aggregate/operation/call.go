package operation

import (
	"errors"
	"fmt"
	"net/url"
)

var (
	// ErrUnsupported is returned when the contract does not declare the requested feature.
	ErrUnsupported = errors.New("the contract does not declare this feature")
	// ErrPrecondition is returned when a request has a precondition that is malformed, or when the
	// contract does not support preconditions.
	ErrPrecondition = errors.New("precondition not supported")
	// ErrNoPrecondition is returned when the contract requires a precondition and the request has
	// none.
	ErrNoPrecondition = errors.New("the operation requires a precondition: send the version or digest that the resource had " +
		"when you last read it")
	// ErrUnsendable is returned when the request cannot be built from the input. Nothing was sent.
	ErrUnsendable = errors.New("request cannot be built")
	// ErrSecretMissing is returned when a declared secret has no value. It wraps [ErrUnsendable].
	ErrSecretMissing = fmt.Errorf("%w: secret missing", ErrUnsendable)
)

// A Call is a fully rendered HTTP request. It may contain secrets.
type Call struct {
	Method string
	URL    string
	Header [][2]string // name-value pairs, in the order in which the contract lists them
	Body   []byte      // nil if the request has no body
	// Transport has the settings that the sender must apply: authentication, TLS material and a
	// proxy. It is nil if the contract sets none of these.
	Transport *Transport
	// Secrets contains the value of every secret that Transport uses.
	Secrets Held
}

// HTTPSend builds the HTTP request that carries out an effect. The contract must use the `http`
// adapter.
func (c *Contract) HTTPSend(in Input) (Call, error) {
	if c.send == nil {
		return Call{}, fmt.Errorf("the %s adapter does not send HTTP requests: %w", c.Kind, ErrUnsupported)
	}
	call, err := c.send.build(c.newScope(in))
	if err != nil {
		return Call{}, inSection("adapter", err)
	}
	// The header lets a proxy repeat a request without a body, so it is added only where it is needed.
	if name := c.KeyHeader(); name != "" && (len(call.Body) > 0 || c.needsKeyHeader()) {
		call.Header = append(call.Header, [2]string{name, string(c.KeySent(in.IdempotencyKey))})
	}
	state, err := c.renderPrecondition(in.Precondition)
	if err != nil {
		return Call{}, fmt.Errorf("%w: %w", ErrUnsendable, err)
	}
	if state != "" && c.Precondition.Header != "" {
		call.Header = append(call.Header, [2]string{c.Precondition.Header, state})
	}
	if c.actsByGet() {
		call = call.withoutCache()
	}
	return call, nil
}

// ErrNameless is returned when a reconciliation query relies solely on `provider_ref` to identify
// the effect, but the service has never returned a provider reference for that effect.
var ErrNameless = errors.New("the query identifies the effect only by provider_ref, but the service has not returned one for this effect; " +
	"look the effect up in the service's records")

// QueryNeedsProviderRef reports whether the contract has a query that identifies an effect only by its
// provider reference. Such a query cannot find an effect whose response was lost.
func (c *Contract) QueryNeedsProviderRef() bool {
	if c.Reconcile == nil || c.Reconcile.query == nil {
		return false
	}
	q := c.Reconcile.query
	return q.readsPath("provider_ref") && !q.readsPath("idempotency_key") && !q.readsPath("effect_id")
}

// HTTPQuery builds the query that reconciles an unknown effect.
func (c *Contract) HTTPQuery(in Input) (Call, error) {
	if c.Reconcile == nil || c.Reconcile.query == nil {
		return Call{}, fmt.Errorf("query: %w", ErrUnsupported)
	}
	v := c.newScope(in)
	call, err := c.Reconcile.query.build(v)
	// Do not send a query that does not identify the effect, because the response could be about a
	// different effect.
	if v.byRef && !v.byKey && in.ProviderRef == "" && (err == nil || errors.Is(err, errInvalidPathSegment)) {
		return Call{}, ErrNameless
	}
	if err != nil {
		return Call{}, inSection("reconcile.query", err)
	}
	return call.withoutCache(), nil
}

// build renders a request. Any error that it returns is a [renderError] that wraps [ErrUnsendable].
func (r *request) build(v *scope) (Call, error) {
	for _, name := range r.secrets {
		if v.Secret == nil {
			return Call{}, renderError{"headers", ErrSecretMissing, errors.New(name)}
		}
		if _, ok := v.Secret(name); !ok {
			return Call{}, renderError{"headers", ErrSecretMissing, errors.New(name)}
		}
	}
	out := Call{Method: r.method, Transport: r.transport}
	if r.transport != nil {
		out.Secrets = Held{}
		for _, name := range r.transport.Secrets() {
			out.Secrets[name], _ = v.Secret(name)
		}
	}
	var err error
	if out.URL, err = r.renderURL(v); err != nil {
		return Call{}, renderError{"url", ErrUnsendable, err}
	}
	if out.URL, err = r.appendParams(out.URL, v); err != nil {
		return Call{}, renderError{"params", ErrUnsendable, err}
	}
	for _, h := range r.headers {
		value, err := h.value.render(v, nil)
		if err != nil {
			return Call{}, renderError{"headers." + h.name, ErrUnsendable, err}
		}
		out.Header = append(out.Header, [2]string{h.name, value})
	}
	if out.Body, err = r.renderBody(v); err != nil {
		return Call{}, renderError{"body", ErrUnsendable, err}
	}
	if out.Body != nil && r.contentType != "" {
		out.Header = append(out.Header, [2]string{"Content-Type", r.contentType})
	}
	return out, nil
}

// renderURL renders the URL, then parses it to verify that the substituted values have not changed
// the scheme or host (invariant O3).
func (r *request) renderURL(v *scope) (string, error) {
	out, err := r.url.render(v, &segmentChecker{isURL: true})
	if err != nil {
		return "", err
	}
	u, err := url.Parse(out)
	if err != nil || u.Scheme != r.scheme || u.Host != r.host || u.User != nil || u.Fragment != "" || u.Opaque != "" {
		return "", errors.New("the rendered URL does not match the scheme and host declared in the contract")
	}
	return out, nil
}
