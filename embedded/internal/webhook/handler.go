package webhook

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/httpapi"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Prefix is the URL path prefix under which a node receives webhooks.
const Prefix = "/hooks/"

const (
	maxBodyBytes = 1 << 20
	// maxInFlight limits the number of concurrent requests, which bounds the memory that
	// unauthenticated clients can consume.
	maxInFlight = 256
	// processTimeout limits the time spent processing a webhook. On timeout, the service is asked
	// to redeliver the webhook.
	processTimeout = 8 * time.Second
)

// A Result is the outcome of processing a webhook.
type Result string

// These are the possible results. Recorded, Ignored and Unmatched are answered with status 200.
const (
	Recorded  Result = "recorded"  // the log has the result, or a warning about it
	Ignored   Result = "ignored"   // no rule matches, or the log already has the result
	Unmatched Result = "unmatched" // the ledger has no such effect
	Rejected  Result = "rejected"  // the request is not a valid webhook
	Deferred  Result = "deferred"  // the service must deliver the webhook again
)

// Results lists every Result.
func Results() []Result { return []Result{Recorded, Ignored, Unmatched, Rejected, Deferred} }

// Config connects a [Handler] to a node.
type Config struct {
	Ledger interface {
		Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error)
		State() *aggregate.State
	}
	// Current returns a state that includes every entry in the log. After it returns, EffectOfKey
	// must also reflect those entries.
	Current func(context.Context) (*aggregate.State, error)
	// AttemptsWithKey returns the effects that evidence with an idempotency key can be about, latest first.
	AttemptsWithKey func(events.IdempotencyKey) ([]events.EffectID, error)
	// Collected returns the record that remains of a collected effect, or nil if the effect is live.
	Collected func(events.EffectID) (*aggregate.Causal, error)
	// AwaitsRepeats, if set, reports whether an operation has keys that were already sent, and still await their effects.
	AwaitsRepeats func(events.OperationName) (bool, error)
	// Payloads decrypts protected payloads, and encrypts the results of the effects that they
	// belong to.
	Payloads interface {
		Open(context.Context, *aggregate.Effect) (operation.Payload, error)
		ResultSealer(context.Context, *aggregate.Effect) (func(events.Raw) string, error)
		ReferenceConcealer(context.Context, *aggregate.State, *aggregate.Effect) (func(string) string, error)
	}
	Secret  func(name string) (string, bool)
	Now     func() time.Time
	Observe func(events.OperationName, Result) // called only for operations that have a webhook
	Logger  *slog.Logger
}

// A Handler serves the webhook paths under [Prefix].
type Handler struct {
	cfg   Config
	slots chan struct{}
}

// New returns a handler.
func New(cfg Config) *Handler { return &Handler{cfg: cfg, slots: make(chan struct{}, maxInFlight)} }

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := events.OperationName(strings.TrimPrefix(r.URL.Path, Prefix))
	versions := webhookVersions(h.cfg.Ledger.State(), name)
	if len(versions) == 0 {
		httpapi.RefuseUnread(w, r, wire.NewError(wire.UnknownOperation, "the path must be /hooks/ followed by the name of an operation "+
			"that declares a webhook"))
		return
	}
	var body []byte
	refusal := wire.NewError(wire.LedgerUnavailable, "too many webhooks are being processed; deliver the webhook again")
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
		if r.Method == http.MethodPost {
			body, refusal = httpapi.ReadBody(w, r, maxBodyBytes)
		} else {
			w.Header().Set("Allow", http.MethodPost)
			refusal = wire.NewError(wire.MethodNotAllowed, "webhooks must be sent with the POST method")
		}
	default:
	}
	if refusal != nil {
		h.cfg.Observe(name, classifyRefusal(refusal))
		httpapi.RefuseUnread(w, r, refusal)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), processTimeout)
	defer cancel()
	result, refusal := h.receive(ctx, versions, r.Header, body)
	if refusal != nil {
		result = classifyRefusal(refusal)
	}
	h.cfg.Observe(name, result)
	httpapi.Respond(w, struct {
		Result Result `json:"result"`
	}{result}, refusal)
}

func classifyRefusal(refusal *wire.Error) Result {
	if refusal.Code.Status() >= http.StatusInternalServerError {
		return Deferred
	}
	return Rejected
}

// webhookVersions returns the versions of an operation that declare a webhook, newest first. It
// includes retired versions, because they may still have effects whose outcome is unknown.
func webhookVersions(s *aggregate.State, name events.OperationName) (versions []*operation.Contract) {
	for _, op := range slices.Backward(s.Operations()) {
		if op.Contract.Name == name && op.Contract.Webhook != nil {
			versions = append(versions, op.Contract)
		}
	}
	return versions
}

// receive verifies a webhook, and records its result.
func (h *Handler) receive(ctx context.Context, versions []*operation.Contract, header http.Header, body []byte) (Result, *wire.Error) {
	d := &delivery{name: versions[0].Name, body: body, digest: events.DigestBytes(body)}
	checked := map[operation.WebhookSignature]*wire.Error{}
	for _, c := range versions {
		refusal, done := checked[c.Webhook.Verify]
		if !done {
			refusal = h.authenticate(c, header, body)
			checked[c.Webhook.Verify] = refusal
		}
		if refusal == nil {
			d.verified = append(d.verified, c)
		} else if refusal.Code == wire.LedgerUnavailable {
			d.keyless = append(d.keyless, c.Digest)
		}
	}
	if len(d.verified) == 0 {
		return "", checked[versions[0].Webhook.Verify]
	}
	headers := make(map[string]string, len(header))
	for name, values := range header {
		headers[strings.ToLower(name)] = strings.Join(values, ", ")
	}
	d.request = operation.NewWebhookRequest(headers, body)
	result, err := h.record(ctx, d)
	if errors.Is(err, errUnreadable) {
		h.cfg.Logger.Warn("rejecting a webhook", "operation", d.name, "error", err)
		return "", wire.NewError(wire.InvalidRequest, err.Error())
	}
	if err != nil {
		return "", wire.NewError(wire.LedgerUnavailable, "the result may not have been recorded, so deliver the webhook again: "+err.Error())
	}
	return result, nil
}

// authenticate verifies a webhook's signature using the secret of contract c. While that secret is
// being rotated, it also tries the previous secret.
func (h *Handler) authenticate(c *operation.Contract, header http.Header, body []byte) *wire.Error {
	signature := c.Webhook.Verify
	names := []string{signature.Secret, signature.Secret + ".previous"}
	if previous := signature.Secret + "_PREVIOUS"; !h.cfg.Ledger.State().DeclaresSecret(previous) {
		names = append(names, previous)
	}
	var keys [][]byte
	for _, name := range names {
		if value, ok := h.cfg.Secret(name); ok {
			if key, err := signature.Key(value); err == nil {
				keys = append(keys, key)
			}
		}
	}
	if len(keys) == 0 {
		return wire.NewError(wire.LedgerUnavailable, "this node does not have a valid signing secret for the operation; run \"effectd "+
			"doctor\" to see which secret is missing")
	}
	if err := verify(signature, keys, header, body, h.cfg.Now()); err != nil {
		return wire.NewError(wire.Unauthenticated, err.Error())
	}
	return nil
}
