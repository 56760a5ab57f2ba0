package operation

import (
	"errors"
	"fmt"
	"net/url"
)

var (
	// ErrUnsupported: the contract does not declare what was asked for.
	ErrUnsupported = errors.New("not declared by the contract")
	// ErrPrecondition: the contract takes no precondition, or not one of this form.
	ErrPrecondition = errors.New("precondition not supported")
	// ErrNoPrecondition: the contract wants one, and the request has none.
	ErrNoPrecondition = errors.New("the operation needs one: send the version or digest that you have seen of what it changes")
	// ErrUnsendable: the request cannot be built from this input; nothing was sent.
	ErrUnsendable = errors.New("request cannot be built")
	// ErrSecretMissing: a declared secret has no value. Wraps [ErrUnsendable].
	ErrSecretMissing = fmt.Errorf("%w: secret missing", ErrUnsendable)
)

// Call is one HTTP request, complete. It may hold secrets.
type Call struct {
	Method string
	URL    string
	Header [][2]string // name and value, in the order of the contract
	Body   []byte      // nil: none
	// Transport is what the sender must add: authentication, TLS material and a proxy. It is nil if
	// the contract sets none of these.
	Transport *Transport
	// Secrets holds the value of every secret that Transport names.
	Secrets Held
}

// HTTPSend builds the one protected request of kind http.
func (c *Contract) HTTPSend(in Input) (Call, error) {
	if c.send == nil {
		return Call{}, fmt.Errorf("kind %s sends no HTTP: %w", c.Kind, ErrUnsupported)
	}
	call, err := c.send.build(c.scope(in))
	if err != nil {
		return Call{}, fmt.Errorf("adapter.%w", err)
	}
	if name := c.KeyHeader(); name != "" {
		call.Header = append(call.Header, [2]string{name, string(c.KeySent(in.IdempotencyKey))})
	}
	state, err := c.precondition(in.Precondition)
	if err != nil {
		return Call{}, fmt.Errorf("%w: %w", ErrUnsendable, err)
	}
	if state != "" && c.Precondition.Header != "" {
		call.Header = append(call.Header, [2]string{c.Precondition.Header, state})
	}
	return call, nil
}

// ErrNameless: a query asks by provider_ref alone, and no answer has given one.
var ErrNameless = errors.New("the query asks by provider_ref alone, which is not known of an effect whose answer was lost: have it ask by idempotency_key")

// HTTPQuery builds the read that reconciles an unknown effect.
func (c *Contract) HTTPQuery(in Input) (Call, error) {
	if c.Reconcile == nil || c.Reconcile.query == nil {
		return Call{}, fmt.Errorf("query: %w", ErrUnsupported)
	}
	v := c.scope(in)
	call, err := c.Reconcile.query.build(v)
	// Without any name for the effect, the response could be about anything.
	if v.byRef && !v.byKey && in.ProviderRef == "" && (err == nil || errors.Is(err, errSegment)) {
		return Call{}, ErrNameless
	}
	if err != nil {
		return Call{}, fmt.Errorf("reconcile.query.%w", err)
	}
	return call, nil
}

// build renders a request. Errors wrap [ErrUnsendable] and name the key.
func (r *request) build(v *scope) (Call, error) {
	for _, name := range r.secrets {
		if v.Secret == nil {
			return Call{}, fmt.Errorf("headers: %w: %s", ErrSecretMissing, name)
		}
		if _, ok := v.Secret(name); !ok {
			return Call{}, fmt.Errorf("headers: %w: %s", ErrSecretMissing, name)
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
		return Call{}, fmt.Errorf("url: %w: %w", ErrUnsendable, err)
	}
	for _, h := range r.headers {
		value, err := h.value.render(v, nil)
		if err != nil {
			return Call{}, fmt.Errorf("headers.%s: %w: %w", h.name, ErrUnsendable, err)
		}
		out.Header = append(out.Header, [2]string{h.name, value})
	}
	if out.Body, err = r.renderBody(v); err != nil {
		return Call{}, fmt.Errorf("body: %w: %w", ErrUnsendable, err)
	}
	if out.Body != nil && r.contentType != "" {
		out.Header = append(out.Header, [2]string{"Content-Type", r.contentType})
	}
	return out, nil
}

// renderURL fills the URL and reads it back: whatever the values were, scheme
// and host are the contract's (O3).
func (r *request) renderURL(v *scope) (string, error) {
	out, err := r.url.render(v, &segments{ofURL: true})
	if err != nil {
		return "", err
	}
	u, err := url.Parse(out)
	if err != nil || u.Scheme != r.scheme || u.Host != r.host || u.User != nil || u.Fragment != "" || u.Opaque != "" {
		return "", errors.New("not the declared scheme and host")
	}
	return out, nil
}
