package operation

import (
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// Supported webhook signature schemes.
const (
	SchemeStripe   = "stripe"
	SchemeStandard = "standard" // the Standard Webhooks specification
	SchemeHMAC     = "hmac_sha256"
)

// A Webhook describes the callback requests through which a service reports outcomes.
type Webhook struct {
	Verify WebhookSignature
	// ByReference is true if a webhook request identifies the effect by provider reference, and
	// false if the request uses the idempotency key.
	ByReference bool

	subject *program // extracts the idempotency key or provider reference from a request
	rules   []rule
}

// A WebhookSignature describes how a service signs its webhooks.
type WebhookSignature struct {
	Scheme string
	Secret string // name of the signing secret
	// Header, Prefix and Encoding are set only for [SchemeHMAC]. Encoding is "hex" or "base64".
	Header, Prefix, Encoding string
}

// Key derives the HMAC key from the signing secret's value.
func (s WebhookSignature) Key(secret string) ([]byte, error) {
	if s.Scheme != SchemeStandard {
		if secret == "" {
			return nil, errors.New("is empty")
		}
		return []byte(secret), nil
	}
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(secret, "whsec_"), "="))
	if err != nil || len(key) == 0 {
		return nil, errors.New("is not a valid Standard Webhooks secret; expected \"whsec_\" followed by a base64-encoded key")
	}
	return key, nil
}

func (c *compiler) parseWebhookSection(n *node, l *exprCompiler) *Webhook {
	if n == nil {
		return nil
	}
	s := c.parseSection(n, "verify", "key", "provider_ref", "rules")
	out := &Webhook{ByReference: s.get("provider_ref") != nil}
	if verify := s.requireField("verify"); verify != nil {
		out.Verify = c.parseWebhookSignature(verify, l)
	}
	subject := s.get("provider_ref")
	if !out.ByReference {
		subject = s.requireField("key")
	} else if s.get("key") != nil {
		c.errorf(subject, "cannot be combined with \"key\"; remove one of the two settings")
	}
	out.subject = c.compileExpression(subject, l, varRequest, textKinds...)
	rules := s.requireField("rules")
	if rules != nil && rules.shape == listNode && len(rules.items) == 0 {
		c.errorf(rules, "must have at least one rule")
	}
	out.rules = c.parseRules(rules, l, ruleWebhook)
	return out
}

func (c *compiler) parseWebhookSignature(n *node, l *exprCompiler) (out WebhookSignature) {
	s := c.parseSection(n, "scheme", "secret", "header", "prefix", "encoding")
	out.Scheme = c.parseEnumValue(s.requireField("scheme"), SchemeStripe, SchemeStandard, SchemeHMAC)
	out.Secret = c.parseSecretName(s.requireField("secret"), l, func(value string, _ func(string) (string, bool)) error {
		_, err := out.Key(value)
		return err
	})
	if out.Scheme != SchemeHMAC {
		for _, key := range []string{"header", "prefix", "encoding"} {
			if extra := s.get(key); extra != nil && out.Scheme != "" {
				c.errorf(extra, "this setting is allowed only with \"scheme: hmac_sha256\"")
			}
		}
		return out
	}
	out.Header = c.parseStringValue(s.requireField("header"))
	if strings.ContainsFunc(out.Header, func(r rune) bool { return r <= ' ' || r == ':' || r > '~' }) {
		c.errorf(s.get("header"), "must be the name of a header, such as X-Hub-Signature-256")
	}
	if prefix := s.get("prefix"); prefix != nil && (prefix.shape != stringNode || prefix.text != "") {
		out.Prefix = c.parseStringValue(prefix)
	}
	out.Encoding = "hex"
	if s.get("encoding") != nil {
		out.Encoding = c.parseEnumValue(s.get("encoding"), "hex", "base64")
	}
	return out
}

// checkWebhookRule reports an error if a rule declares an outcome that cannot be proven by a
// webhook.
func (c *compiler) checkWebhookRule(r *rule, s section) {
	final := c.parseBoolValue(s.get("final"))
	switch {
	case r.outcome == events.OutcomeNoEffect:
		c.errorf(s.get("outcome"), "cannot be no_effect, because a webhook cannot prove that the action did not happen; use reconcile.query instead")
	case r.outcome == events.OutcomeFailed && !final:
		c.errorf(s.get("outcome"), "\"failed\" requires \"final: true\", because many services report a failure and later "+
			"succeed on a retry; set \"final\" only if this event means that the action can never succeed")
	case final && r.means == events.MeansAccepted:
		c.errorf(s.get("final"), "cannot be combined with \"means: accepted\"")
	}
}

// A WebhookRequest contains the headers and body of an incoming webhook. The body is parsed at most
// once. A WebhookRequest is not safe for concurrent use.
type WebhookRequest struct{ vars responseVars }

// NewWebhookRequest returns a request with the given headers and body. Header names must be lower
// case.
func NewWebhookRequest(headers map[string]string, body []byte) *WebhookRequest {
	return &WebhookRequest{responseVars{Response: Response{Headers: headers, Body: body}}}
}

// Subject returns the idempotency key or provider reference by which the request identifies its
// effect, or "" if the request has none.
func (w *Webhook) Subject(r *WebhookRequest) string {
	value, err := w.subject.eval(&scope{response: &r.vars})
	if err != nil {
		return ""
	}
	subject, _ := toProviderRef(value, func(s string) string { return s })
	return subject
}

// CheckSubject returns an error if the request has no subject because its body cannot be read.
func (w *Webhook) CheckSubject(r *WebhookRequest) error {
	v := &scope{response: &r.vars}
	if _, err := w.subject.eval(v); err != nil && v.abort.cause != "" {
		return errors.New("the expression that identifies the effect " + v.abort.cause)
	}
	return nil
}

// ClassifyWebhook applies the webhook rules to a request. It returns false if no rule matches. The
// caller must have verified the signature.
func (c *Contract) ClassifyWebhook(r *WebhookRequest, in Input) (Verdict, bool) {
	if c.Webhook == nil {
		return Verdict{}, false
	}
	v := c.newScope(in)
	v.response = &r.vars
	verdict, ok := c.match(c.Webhook.rules, v)
	return c.distrust(verdict, ok, in)
}

// MayMatch reports whether a rule could match the request for some effect.
func (w *Webhook) MayMatch(r *WebhookRequest) bool {
	return slices.ContainsFunc(w.rules, func(one rule) bool { return one.mayMatch(r) })
}

// PossibleSetback returns the outcome of the first rule that could match the request for some effect, and is not
// for a success. It returns "" if there is none.
func (w *Webhook) PossibleSetback(r *WebhookRequest) events.Outcome {
	for _, one := range w.rules {
		switch {
		case !one.mayMatch(r):
		case one.outcome != events.OutcomeSucceeded:
			return one.outcome
		case one.alwaysMatches(r):
			return ""
		}
	}
	return ""
}

// Proves reports whether any webhook rule produces the given outcome. The receiver may be nil.
func (w *Webhook) Proves(o events.Outcome) bool {
	return w != nil && slices.ContainsFunc(w.rules, func(r rule) bool { return r.outcome == o })
}

// OutgoingSecrets returns the names of the declared secrets, leaving out the webhook signing secret
// if it is not used for anything else. That secret is left out because effects can still be sent
// while it is missing.
func (c *Contract) OutgoingSecrets() []string {
	if c.Webhook == nil || c.isPassedToService(c.Webhook.Verify.Secret) {
		return c.Secrets
	}
	return slices.DeleteFunc(slices.Clone(c.Secrets), func(name string) bool { return name == c.Webhook.Verify.Secret })
}

// isPassedToService reports whether the named secret is used when sending an effect, running a
// query or fetching a preview.
func (c *Contract) isPassedToService(secret string) bool {
	return slices.Contains(c.sentSecrets(), secret) ||
		slices.ContainsFunc(c.requests(), func(r *request) bool { return slices.Contains(r.secrets, secret) })
}
