package aggregate

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/wire"
)

// This file records and looks up the keys that were already sent, and lists the keys that the log
// has, so that they can be compared with a service's records.

// The owner can record the keys of actions that a service performed during a gap (invariant A22).
// Each is stored as a [businessKey] record without a tenant, because a service's list names none.
// A request with a recorded idempotency key reveals a business key, which is recorded for its tenant.

// A sentKey marks a key as already sent.
type sentKey struct {
	Since events.Instant `json:"since,omitzero"`
	Until events.Instant `json:"until,omitzero"` // zero if the key never lapses
	// HasRevealed is set for an idempotency key once a request has revealed its business key.
	HasRevealed bool `json:"has_revealed,omitzero"`

	// The remaining fields are set only for an idempotency key, since log format 9. So is Since.
	Text   string     `json:"text,omitzero"` // the key as it was listed
	Report *keyReport `json:"report,omitzero"`
	// IsUnrepeated is set until the key's step has an effect from a gap.
	IsUnrepeated bool `json:"unrepeated,omitzero"`
}

func (k *sentKey) isActive(c Clock, at events.Instant) bool {
	if k == nil {
		return false
	}
	return k.Until == 0 || at < c.periodEnd(k.Since, k.Until)
}

// sentBusinessKeyID names the record for one tenant or, if the tenant is "", for all of them.
func sentBusinessKeyID(tenant events.Tenant, o events.OperationName, key string) string {
	return keyRecordID("", o, key+"\x00"+string(tenant))
}

func sentIdempotencyKeyID(o events.OperationName, key string) string {
	return keyRecordID("", o, "\x00"+operation.KeyFingerprint(key))
}

func sentKeyIDs(tenant events.Tenant, o events.OperationName, idempotencyKeys, businessKeys []string) (ids []string) {
	for _, key := range idempotencyKeys {
		ids = append(ids, sentIdempotencyKeyID(o, key))
	}
	for _, key := range businessKeys {
		ids = append(ids, sentBusinessKeyID("", o, key), sentBusinessKeyID(tenant, o, key))
	}
	return ids
}

// RecordAlreadySent records keys under which an operation's service has already acted, or removes
// them. A long list must be divided with [RecordAlreadySent.Split]. The operation need not be
// registered, because its registration may be part of the missing history.
type RecordAlreadySent struct {
	Operation events.OperationName
	// The keys have the forms that [events.AlreadySent] describes.
	IdempotencyKeys, BusinessKeys []string
	Remove                        bool
	Tenant                        events.Tenant // if set, the business keys are only those of this tenant
}

// Split divides c into commands whose events fit in a record of a ledger with the given limits.
func (c RecordAlreadySent) Split(limits events.Limits) (parts []RecordAlreadySent) {
	const envelopeBytes = 1 << 10
	room := 48 << 10
	if limits.RecordBytes > 0 {
		room = min(room, int(limits.RecordBytes)-envelopeBytes)
	}
	for _, keys := range chunkKeys(c.IdempotencyKeys, room) {
		parts = append(parts, RecordAlreadySent{Operation: c.Operation, IdempotencyKeys: keys, Remove: c.Remove})
	}
	for _, keys := range chunkKeys(c.BusinessKeys, room) {
		parts = append(parts, RecordAlreadySent{Operation: c.Operation, BusinessKeys: keys, Remove: c.Remove, Tenant: c.Tenant})
	}
	return parts
}

// chunkKeys divides keys into lists whose encodings have at most `room` bytes.
func chunkKeys(keys []string, room int) (chunks [][]string) {
	left := 0
	for _, key := range keys {
		size := encodedSize(&key) + len(",")
		if size > left {
			chunks, left = append(chunks, nil), room
		}
		last := len(chunks) - 1
		chunks[last], left = append(chunks[last], key), left-size
	}
	return chunks
}

func (c RecordAlreadySent) decide(tx *draft) *wire.Error {
	if refusal := c.check(tx); refusal != nil {
		return refusal
	}
	d := events.AlreadySent{Removed: c.Remove, Tenant: c.Tenant}
	d.IdempotencyKeys = slices.DeleteFunc(slices.Clone(c.IdempotencyKeys), func(key string) bool {
		return c.isRedundant(tx.s.sentKey(sentIdempotencyKeyID(c.Operation, key)))
	})
	d.BusinessKeys = slices.DeleteFunc(slices.Clone(c.BusinessKeys), func(key string) bool {
		return c.isRedundant(tx.s.sentKey(sentBusinessKeyID(c.Tenant, c.Operation, key)))
	})
	tx.d.Repeat = len(d.IdempotencyKeys)+len(d.BusinessKeys) == 0
	if tx.d.Repeat {
		return nil
	}
	if len(d.BusinessKeys) > 0 && !c.Remove {
		d.Until = tx.s.sentKeyLapse(c.Operation, tx.in.At)
	}
	about := systemSubject
	about.operation = c.Operation
	if tx.exceedsRecordLimit(tx.maxEventSize(about, d)) {
		return tx.recordTooLarge("keys", "the list of keys")
	}
	tx.emit(about, d)
	return nil
}

func (c RecordAlreadySent) check(tx *draft) *wire.Error {
	switch {
	case slices.ContainsFunc(c.IdempotencyKeys, func(key string) bool { return operation.KeyFingerprint(key) == "" }):
		return wire.FieldError(wire.InvalidRequest, "keys", "one of the idempotency keys is malformed")
	case slices.ContainsFunc(c.BusinessKeys, func(key string) bool { return !operation.IsBusinessKey(key) }):
		return wire.FieldError(wire.InvalidRequest, "keys", "one of the business keys is malformed or not normalized")
	}
	return nil
}

// isRedundant reports whether c would leave a key as it is.
func (c RecordAlreadySent) isRedundant(k *sentKey) bool {
	if c.Remove {
		return k == nil
	}
	return k != nil && k.Until == 0
}

// sentKeyLapse returns the time at which a business key that is recorded now lapses, or zero. The
// time and the version of the action are not known, so the longest `within` counts from now.
func (s *State) sentKeyLapse(o events.OperationName, at events.Instant) (until events.Instant) {
	for _, v := range s.rules.versions[o] {
		switch u := s.keyContract(v.Contract).Unique; {
		case u == nil:
		case u.Within == 0:
			return 0
		default:
			until = max(until, at.Add(u.Within))
		}
	}
	return until
}

func (s *State) applyAlreadySent(o events.OperationName, d events.AlreadySent, at events.Instant) {
	lapsing := &sentKey{Since: at, Until: d.Until}
	if d.Removed {
		lapsing = nil
	}
	for _, key := range d.IdempotencyKeys {
		s.updateKeyRecord(sentIdempotencyKeyID(o, key), func(k *businessKey) { s.setSentKey(o, k, s.nextSentKey(k.Sent, key, d, at)) })
	}
	if s.Format() >= formatWithGapEffects && d.Tenant == "" {
		s.head.SentKeyChanges++
	}
	for _, key := range d.BusinessKeys {
		s.updateKeyRecord(sentBusinessKeyID(d.Tenant, o, key), func(k *businessKey) { k.Sent = lapsing })
	}
	if !s.hasSentKeys(o) {
		s.head.AlreadySent = append(slices.Clip(s.head.AlreadySent), o)
	}
	s.head.Retractions++ // triggers a sweep that ends the unclaimed effects with these keys
}

// setSentKey changes the record of an idempotency key, and keeps [Head.UnrepeatedKeys] in step. `next` may be nil.
func (s *State) setSentKey(o events.OperationName, k *businessKey, next *sentKey) {
	count := s.head.UnrepeatedKeys[string(o)]
	if k.Sent != nil && k.Sent.IsUnrepeated {
		count--
	}
	if next != nil && next.IsUnrepeated {
		count++
	}
	if count != s.head.UnrepeatedKeys[string(o)] {
		s.head.UnrepeatedKeys = withEntry(s.head.UnrepeatedKeys, string(o), count)
	}
	k.Sent = next
}

// nextSentKey returns the record of an idempotency key after an event that names it. `old` may be nil.
func (s *State) nextSentKey(old *sentKey, key string, d events.AlreadySent, at events.Instant) *sentKey {
	next := sentKey{}
	switch {
	case d.Removed:
		return nil
	case old != nil:
		next = *old
	case s.Format() >= formatWithGapEffects:
		next.Since, next.Text, next.IsUnrepeated = at, key, true
	}
	next.HasRevealed = d.Tenant != ""
	return &next
}

// AssumeSentKeys returns a branch of s in which c has taken effect, for planning further changes
// before a node has logged c.
func (s *State) AssumeSentKeys(c RecordAlreadySent, at events.Instant) *State {
	next := s.Branch()
	next.applyAlreadySent(c.Operation, events.AlreadySent{IdempotencyKeys: c.IdempotencyKeys, BusinessKeys: c.BusinessKeys,
		Removed: c.Remove, Tenant: c.Tenant}, at)
	return next
}

func (s *State) hasSentKeys(o events.OperationName) bool {
	return slices.Contains(s.head.AlreadySent, o)
}

func (s *State) sentKey(id string) *sentKey {
	if k := findRecord(s, s.keys, KindBusinessKey, id); k != nil {
		return k.Sent
	}
	return nil
}

func (s *State) isAnySent(ids []string, at events.Instant) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return s.sentKey(id).isActive(s.head.Clock, at) })
}

// recordRevealedKey records the business key of a request whose idempotency key was already sent,
// so that no other step repeats the action.
func (tx *draft) recordRevealedKey(tenant events.Tenant, o events.OperationName, stepKeys []string, key string) {
	if key == "" || !tx.s.hasSentKeys(o) {
		return
	}
	step, sent := tx.s.findSentKey(o, stepKeys)
	if sent == nil {
		return
	}
	// A record for all tenants is not enough, because the owner may remove it for another tenant's sake.
	if tx.s.sentKey(sentBusinessKeyID(tenant, o, key)).isActive(tx.s.head.Clock, tx.in.At) {
		return
	}
	about := systemSubject
	about.operation = o
	tx.emit(about, events.AlreadySent{IdempotencyKeys: []string{step}, BusinessKeys: []string{key}, Tenant: tenant,
		Until: tx.s.sentKeyLapse(o, tx.in.At)})
}

// revealWithoutEffect reveals the business key of a request that was refused before it became an
// effect, for example because its task was lost in the gap. Such a step stays free for any payload,
// so it can reveal only one key.
func (c Prepare) revealWithoutEffect(tx *draft) {
	r := &c.Request
	op := tx.s.Operation(r.Operation, r.Version)
	if op == nil || !tx.s.hasSentKeys(r.Operation) || tx.checkToken(c.Caller, c.TokenID) != nil {
		return
	}
	stepKeys := tx.s.stepKeys(tx.s.stepKey(c.Tenant, *r.RunID, *r.CausalID, 0), c.Tenant, *r.RunID, *r.CausalID)
	if _, sent := tx.s.findSentKey(r.Operation, stepKeys); sent == nil || sent.HasRevealed {
		return
	}
	if tx.exceedsRecordLimit(int64(len(r.Payload))) || c.validate(op.Contract) != nil {
		return
	}
	if key, err := businessKeyOf(tx.s.keyContract(op.Contract), op.Contract, c.Payload); err == nil {
		tx.recordRevealedKey(c.Tenant, r.Operation, stepKeys, key)
	}
}

// isAlreadySent reports whether the owner has recorded one of e's keys as already sent. A key that
// had not lapsed when e was prepared never lapses for e, as in invariant A21.
func (s *State) isAlreadySent(e *Effect) bool { return s.isAlreadySentAt(e, e.CreatedAt) }

// isAlreadySentAt is like [State.isAlreadySent] for a request with e's keys that is made at the given time.
func (s *State) isAlreadySentAt(e *Effect, at events.Instant) bool {
	if !s.hasSentKeys(e.Operation()) {
		return false
	}
	return s.isAnySent(sentKeyIDs(e.Tenant, e.Operation(), s.stepKeysOf(e), s.possibleKeys(e)), at)
}

func (n *NotDone) sentKeyIDs() []string {
	return sentKeyIDs(n.Tenant, n.Operation, append([]string{string(n.IdempotencyKey)}, n.otherStepKeys...), n.keys())
}

// addStepKeys gives n the other keys of its step, if the owner has ever recorded keys of its operation.
func (s *State) addStepKeys(n *NotDone, attempts step) {
	if s.hasSentKeys(n.Operation) {
		n.otherStepKeys = s.stepKeys(n.IdempotencyKey, n.Tenant, n.RunID, attempts[0].CausalID)[1:]
	}
}

// findSentKey returns the first of some idempotency keys that is recorded as already sent, or nil.
func (s *State) findSentKey(o events.OperationName, keys []string) (string, *sentKey) {
	for _, key := range keys {
		if sent := s.sentKey(sentIdempotencyKeyID(o, key)); sent != nil {
			return key, sent
		}
	}
	return "", nil
}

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
