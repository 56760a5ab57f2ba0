package aggregate

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A KeyStatus describes what the log has about a key in a service's list. A later constant
// overrides an earlier one.
type KeyStatus int

// The statuses of a key.
const (
	KeyAbsent KeyStatus = iota
	// KeySeen means that the log has the key, but a request could have been sent under it since.
	KeySeen
	// KeyTaken means that a successful effect stops every other request with the idempotency key.
	KeyTaken
	// KeyRecorded means that the key is recorded as already sent, and has not lapsed.
	KeyRecorded
)

// KnownKeys contains the keys that the log has for one operation, in all tenants.
type KnownKeys struct {
	Idempotency map[string]KeyStatus // by [operation.KeyFingerprint]
	Business    map[string]KeyStatus
	// RecordedFor has the tenants for which each business key is recorded. "" stands for all of them.
	RecordedFor map[string][]events.Tenant
	// Examples has the keys of one send, as its service would list them. It is empty if the log has
	// no send of the operation.
	Examples []string
}

// KnownKeys reads every record, and returns the keys of an operation as of the given time.
func (s *State) KnownKeys(o events.OperationName, at events.Instant) KnownKeys {
	known := KnownKeys{Idempotency: map[string]KeyStatus{}, Business: map[string]KeyStatus{}, RecordedFor: map[string][]events.Tenant{}}
	s.addCollectedKeys(&known, o)
	s.EachEffect(func(e *Effect) bool {
		if e.Operation() != o {
			return true
		}
		b := &e.Prepared.Binding
		known.addStep(b.IdempotencyKey, e.hasSucceeded())
		if e.Claim != nil {
			known.Examples = []string{string(s.contract(b).Contract.KeySent(b.IdempotencyKey))}
		}
		if e.Claim != nil && b.BusinessKey != "" {
			known.Examples = append(known.Examples, b.BusinessKey)
		}
		return true
	})
	s.addKeyRecords(&known, o, at)
	return known
}

func (k *KnownKeys) addStep(key events.IdempotencyKey, hasSucceeded bool) {
	status, fingerprint := KeySeen, operation.KeyFingerprint(string(key))
	if hasSucceeded {
		status = KeyTaken
	}
	k.Idempotency[fingerprint] = max(k.Idempotency[fingerprint], status)
}

func (s *State) addCollectedKeys(known *KnownKeys, o events.OperationName) {
	for _, c := range scanMergedRecords(s, s.causal, KindCausal, "") {
		if !c.Collected || c.Operation != o {
			continue
		}
		first := c.CausalID
		if c.Retry != nil {
			first = c.Retry.FirstCausalID
		}
		key := s.stepKey(c.Tenant, c.RunID, first, c.keyChanges())
		known.addStep(key, c.Outcome == events.OutcomeSucceeded)
		if c.Claimed {
			known.Examples = []string{string(key)}
		}
	}
}

func (s *State) addKeyRecords(known *KnownKeys, o events.OperationName, at events.Instant) {
	for id, k := range scanMergedRecords(s, s.keys, KindBusinessKey, "") {
		tenant, rest, _ := strings.Cut(id, "\x00")
		key, isOfOperation := strings.CutPrefix(rest, string(o)+"\x00")
		fingerprint, isIdempotencyKey := strings.CutPrefix(key, "\x00")
		switch {
		case !isOfOperation:
		case k.Sent != nil && isIdempotencyKey:
			known.Idempotency[fingerprint] = KeyRecorded
		case k.Sent.isActive(s.head.Clock, at):
			business, only, _ := strings.Cut(key, "\x00")
			known.Business[business] = KeyRecorded
			known.RecordedFor[business] = append(known.RecordedFor[business], events.Tenant(only))
		case tenant == "":
		default:
			known.Business[key] = max(known.Business[key], KeySeen)
		}
	}
}

// StepsWithKeys reads every effect of an operation, and returns those whose step can have one of the
// given idempotency keys, now or after a replacement.
func (s *State) StepsWithKeys(o events.OperationName, idempotencyKeys []string) iter.Seq[*Effect] {
	listed := map[string]bool{}
	for _, key := range idempotencyKeys {
		listed[operation.KeyFingerprint(key)] = true
	}
	isListed := func(key string) bool { return listed[operation.KeyFingerprint(key)] }
	return func(yield func(*Effect) bool) {
		s.EachEffect(func(e *Effect) bool {
			return e.Operation() != o || !slices.ContainsFunc(s.stepKeysOf(e), isListed) || yield(e)
		})
	}
}

// RevealedKeys reads every effect, and returns the commands that record the business keys of those with
// one of the given idempotency keys. The missing history may have continued and paid such a step.
func (s *State) RevealedKeys(o events.OperationName, idempotencyKeys []string) (all []RecordAlreadySent) {
	byTenant := map[events.Tenant][]string{}
	for e := range s.StepsWithKeys(o, idempotencyKeys) {
		if e.BusinessKey() != "" {
			byTenant[e.Tenant] = append(byTenant[e.Tenant], e.BusinessKey())
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		slices.Sort(byTenant[tenant])
		all = append(all, RecordAlreadySent{Operation: o, Tenant: tenant, BusinessKeys: slices.Compact(byTenant[tenant])})
	}
	return all
}
