package aggregate

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/workers"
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

// OperationKeys is the result of [State.ScanKeys] for one operation.
type OperationKeys struct {
	KnownKeys
	// EscapedCalls has the first causal ID of each uncollected call whose key has an escape.
	EscapedCalls []events.CausalID

	operation events.OperationName
	state     *State
	steps     []keyedStep
}

// A keyedStep is the step of an uncollected effect that has a business key.
type keyedStep struct {
	tenant      events.Tenant
	run         events.RunID
	first       events.CausalID
	ownKey      events.IdempotencyKey
	businessKey string
}

// ScanKeys reads every record once, and returns the keys of some operations as of the given time.
func (s *State) ScanKeys(at events.Instant, operations ...events.OperationName) map[events.OperationName]*OperationKeys {
	all := map[events.OperationName]*OperationKeys{}
	for _, o := range operations {
		all[o] = &OperationKeys{operation: o, state: s,
			KnownKeys: KnownKeys{Idempotency: map[string]KeyStatus{}, Business: map[string]KeyStatus{}, RecordedFor: map[string][]events.Tenant{}}}
	}
	for _, c := range scanSelectedRecords(s, s.causal, KindCausal, mentionsOperation(operations...)) {
		if keys := all[c.Operation]; keys != nil && c.Collected {
			keys.addCollected(c)
		}
	}
	for e := range s.effectsOf(operations...) {
		all[e.Operation()].addEffect(e)
	}
	isSelected := func(r Row) bool {
		_, o, _ := splitKeyRecordID(r.ID)
		return all[o] != nil
	}
	for id, record := range scanSelectedRecords(s, s.keys, KindBusinessKey, isSelected) {
		if tenant, o, key := splitKeyRecordID(id); all[o] != nil {
			all[o].addKeyRecord(tenant, key, record, at)
		}
	}
	return all
}

// KnownKeys reads every record, and returns the keys of an operation as of the given time.
func (s *State) KnownKeys(o events.OperationName, at events.Instant) KnownKeys {
	return s.ScanKeys(at, o)[o].KnownKeys
}

func (k *KnownKeys) addStep(key events.IdempotencyKey, hasSucceeded bool) {
	status, fingerprint := KeySeen, operation.KeyFingerprint(string(key))
	if hasSucceeded {
		status = KeyTaken
	}
	k.Idempotency[fingerprint] = max(k.Idempotency[fingerprint], status)
}

func (k *OperationKeys) addCollected(c *Causal) {
	first := c.CausalID
	if c.Retry != nil {
		first = c.Retry.FirstCausalID
	}
	key := k.state.stepKey(c.Tenant, c.RunID, first, c.keyChanges())
	k.addStep(key, c.Outcome == events.OutcomeSucceeded)
	if c.Claimed {
		k.Examples = []string{string(key)}
	}
}

func (k *OperationKeys) addEffect(e *Effect) {
	b := &e.Prepared.Binding
	k.addStep(b.IdempotencyKey, e.hasSucceeded())
	if e.Claim != nil {
		k.Examples = []string{string(k.state.contract(b).Contract.KeySent(b.IdempotencyKey))}
	}
	if e.Claim != nil && b.BusinessKey != "" {
		k.Examples = append(k.Examples, b.BusinessKey)
	}
	if b.BusinessKey != "" {
		k.steps = append(k.steps, keyedStep{e.Tenant, e.Prepared.Context.RunID, e.FirstCausalID(), b.IdempotencyKey, b.BusinessKey})
	}
	if e.IsCall() && strings.Contains(string(e.FirstCausalID()), "%") {
		k.EscapedCalls = append(k.EscapedCalls, e.FirstCausalID())
	}
}

func (k *OperationKeys) addKeyRecord(tenant events.Tenant, key string, record *businessKey, at events.Instant) {
	fingerprint, isIdempotencyKey := strings.CutPrefix(key, "\x00")
	switch {
	case record.Sent != nil && isIdempotencyKey:
		k.Idempotency[fingerprint] = KeyRecorded
	case record.Sent.isActive(k.state.head.Clock, at):
		business, only, _ := strings.Cut(key, "\x00")
		k.Business[business] = KeyRecorded
		k.RecordedFor[business] = append(k.RecordedFor[business], events.Tenant(only))
	case tenant == "":
	default:
		k.Business[key] = max(k.Business[key], KeySeen)
	}
}

// splitKeyRecordID is the inverse of [keyRecordID].
func splitKeyRecordID(id string) (events.Tenant, events.OperationName, string) {
	tenant, rest, _ := strings.Cut(id, "\x00")
	o, key, _ := strings.Cut(rest, "\x00")
	return events.Tenant(tenant), events.OperationName(o), key
}

// containsAnyKey returns a function that reports whether one of its keys is among the listed ones.
func containsAnyKey(idempotencyKeys []string) func(keys []string) bool {
	listed := map[string]bool{}
	for _, key := range idempotencyKeys {
		listed[operation.KeyFingerprint(key)] = true
	}
	isListed := func(key string) bool { return listed[operation.KeyFingerprint(key)] }
	return func(keys []string) bool { return slices.ContainsFunc(keys, isListed) }
}

// StepsWithKeys reads every effect of an operation, and returns those whose step can have one of the
// given idempotency keys, now or after a replacement.
func (s *State) StepsWithKeys(o events.OperationName, idempotencyKeys []string) iter.Seq[*Effect] {
	hasListed := containsAnyKey(idempotencyKeys)
	return func(yield func(*Effect) bool) {
		for e := range s.effectsOf(o) {
			if hasListed(s.stepKeysOf(e)) && !yield(e) {
				return
			}
		}
	}
}

// RevealedKeys reads every record, and returns the result of [OperationKeys.Revealed].
func (s *State) RevealedKeys(o events.OperationName, idempotencyKeys []string) (all []RecordAlreadySent) {
	return s.ScanKeys(s.head.Time, o)[o].Revealed(idempotencyKeys)
}

// Revealed returns the commands that record the business keys of the uncollected effects whose step can
// have one of the given idempotency keys. The missing history may have continued and paid such a step.
func (k *OperationKeys) Revealed(idempotencyKeys []string) (all []RecordAlreadySent) {
	if len(idempotencyKeys) == 0 {
		return nil
	}
	hasListed := containsAnyKey(idempotencyKeys)
	selectListed := func(steps []keyedStep) (listed []keyedStep) {
		for _, step := range steps {
			if hasListed(k.state.stepKeys(step.ownKey, step.tenant, step.run, step.first)) {
				listed = append(listed, step)
			}
		}
		return listed
	}
	byTenant := map[events.Tenant][]string{}
	for listed := range workers.InOrder(slices.Chunk(k.steps, rowsPerPage), selectListed) {
		for _, step := range listed {
			byTenant[step.tenant] = append(byTenant[step.tenant], step.businessKey)
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(byTenant)) {
		slices.Sort(byTenant[tenant])
		all = append(all, RecordAlreadySent{Operation: k.operation, Tenant: tenant, BusinessKeys: slices.Compact(byTenant[tenant])})
	}
	return all
}
