package intake

import (
	"context"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/time/rate"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The ration of each token and code (invariant I16).
const (
	tokenDenialBurst    = 200
	tokenDenialInterval = time.Minute
	// firstTokenDenials are stored even in a full stream, which never empties.
	firstTokenDenials = 10
)

// isRoutine reports whether an error is part of a correct client's work, or is no refusal at all.
func isRoutine(verb wire.Verb, step events.CausalID, refusal *wire.Error) bool {
	switch refusal.Code {
	case wire.WaitTimeout, wire.CommitUnknown, wire.TokenInvalidated, wire.LedgerUnavailable, wire.NoResponse:
		return true
	case wire.UnknownEffect:
		return verb == wire.EffectGet && step != "" // the client asks whether it has submitted the step
	}
	isRepeat := refusal.Effect != nil && refusal.Effect.Repeat && !shouldRecord(refusal)
	return isRepeat || isComparison(verb, refusal)
}

// maxDenialText limits each text that a request can put into its denial.
const maxDenialText = 1024

// tokenSecret matches the secret of a bearer token, or the start of one after the token's prefix.
var tokenSecret = regexp.MustCompile(`effectd\.[a-z0-9_-]+\.[a-z0-9_-]+\.[A-Z2-7]{8,}|[A-Z2-7]{52,}`)

// redact shortens a text, and removes any token that a client has put in the wrong place.
func redact[S ~string](text S) S {
	if len(text) > maxDenialText {
		// The cut may split a secret.
		text = S(strings.TrimRight(strings.ToValidUTF8(string(text[:maxDenialText]), ""), "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")) + "…"
	}
	return S(tokenSecret.ReplaceAllString(string(text), "[redacted]"))
}

// tokenAllowances rations denials. The zero value is ready to use.
type tokenAllowances struct {
	mu      sync.Mutex
	byKey   map[allowanceKey]*allowance
	pruneAt int
}

type allowanceKey struct {
	token string
	code  wire.Code
}

type allowance struct {
	*rate.Limiter
	spent int
}

// spend reports whether d is within its ration. The last such denial gets a remark.
func (t *tokenAllowances) spend(d *queuedDenial) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	key, now := allowanceKey{d.TokenID, d.Code}, d.Time.Time()
	if t.byKey == nil {
		t.byKey = map[allowanceKey]*allowance{}
	}
	if len(t.byKey) >= t.pruneAt {
		maps.DeleteFunc(t.byKey, func(_ allowanceKey, a *allowance) bool { return a.TokensAt(now) >= tokenDenialBurst })
		t.pruneAt = max(minPrunedDenials, 2*len(t.byKey))
	}
	if t.byKey[key] == nil {
		t.byKey[key] = &allowance{Limiter: rate.NewLimiter(rate.Every(tokenDenialInterval), tokenDenialBurst)}
	}
	a := t.byKey[key]
	if !a.AllowN(now, 1) {
		return false
	}
	if a.TokensAt(now) < 1 {
		d.Message += " (only one such denial of this token is now recorded each minute)"
	}
	a.spent++
	d.needsRoom = a.spent > firstTokenDenials
	return true
}

// hasRoom reports whether a quarter of the denial stream is free, and a quarter of the subject's share.
func (d *Denials) hasRoom(ctx context.Context, subject string) bool {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	stream, err := d.js.Stream(ctx, wire.DenialStream)
	if err != nil {
		return false
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(subject))
	if err != nil {
		return false
	}
	if share := info.Config.MaxMsgsPerSubject; share > 0 && int64(info.State.Subjects[subject]) >= share/4*3 {
		return false
	}
	return info.Config.MaxBytes <= 0 || int64(info.State.Bytes) < info.Config.MaxBytes/4*3
}
