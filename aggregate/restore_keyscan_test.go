package aggregate

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file has the algorithms of version 0.9.0, which decode every record for each question.

func ReferenceKnownKeys(s *State, o events.OperationName, at events.Instant) KnownKeys {
	known := KnownKeys{Idempotency: map[string]KeyStatus{}, Business: map[string]KeyStatus{}, RecordedFor: map[string][]events.Tenant{}}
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
	return known
}

func ReferenceRevealedKeys(s *State, o events.OperationName, idempotencyKeys []string) (steps []events.EffectID, all []RecordAlreadySent) {
	listed, byTenant := map[string]bool{}, map[events.Tenant][]string{}
	for _, key := range idempotencyKeys {
		listed[operation.KeyFingerprint(key)] = true
	}
	s.EachEffect(func(e *Effect) bool {
		if e.Operation() != o || !slices.ContainsFunc(s.stepKeysOf(e), func(key string) bool { return listed[operation.KeyFingerprint(key)] }) {
			return true
		}
		steps = append(steps, e.ID)
		if e.BusinessKey() != "" {
			byTenant[e.Tenant] = append(byTenant[e.Tenant], e.BusinessKey())
		}
		return true
	})
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		slices.Sort(byTenant[tenant])
		all = append(all, RecordAlreadySent{Operation: o, Tenant: tenant, BusinessKeys: slices.Compact(byTenant[tenant])})
	}
	return steps, all
}

// PossibleKeys returns every idempotency key that the step of an effect can have.
func PossibleKeys(s *State, e *Effect) []string { return s.stepKeysOf(e) }
