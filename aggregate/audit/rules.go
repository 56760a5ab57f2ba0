package audit

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// rules contains the contracts, policy, users and limits that are in force when the current event
// is checked. They are reconstructed from the earlier events in the log.
type rules struct {
	clockOffset time.Duration // how far ledger time is ahead of the wall clock

	format         int // the log format, which affects policy evaluation
	limits         events.Limits
	limitsRevision int64 // revision of the limits
	configRevision int64 // last applied revision of the configuration directory
	users          map[events.Actor]events.User
	// generations lists, in order, the users who have had each principal name. It is used in log
	// format 2 and later.
	generations map[events.Actor][]string
	// keys maps each current or retired public key to the identity of its owner. It is used in log
	// format 2 and later.
	keys     map[string]string
	passkeys map[string][]events.Passkey  // keyed by user identity (log format 2 and later)
	accounts map[addressee]events.Account // log format 4 and later
	tokens   map[string]events.Token      // bearer tokens, keyed by ID (log format 3 and later)
	removed  map[string]bool              // IDs of the tokens that were removed in log format 7 or later
	access   int64                        // revision of the user list
	revision int64                        // revision of the policy
	digest   events.Digest
	policy   *policy.Policy
	// hasQuorums is true if the policy uses the `@approvals` or `@approvers` annotation, and the
	// log format at the time of the policy change enforces those annotations.
	hasQuorums bool
	contracts  map[contractVersion]*contract
	versions   map[events.OperationName]operation.Versions
	commits    map[events.EffectID]bool // cached commit decisions for open effects

	hasRotatedPayloadKey bool
}

type contractVersion struct {
	name    events.OperationName
	version int64
}

type contract struct {
	*operation.Contract
	retired  bool
	closedAt events.Instant // zero unless a later version has closed this one
}

func newRules() rules {
	return rules{users: map[events.Actor]events.User{}, generations: map[events.Actor][]string{}, keys: map[string]string{}, passkeys: map[string][]events.Passkey{}, accounts: map[addressee]events.Account{}, tokens: map[string]events.Token{}, removed: map[string]bool{}, contracts: map[contractVersion]*contract{}, versions: map[events.OperationName]operation.Versions{}, commits: map[events.EffectID]bool{}}
}

// applyRuleChange checks and applies a rule change. Only the ledger itself may write rule changes.
func (a *Audit) applyRuleChange(ev *events.Event) {
	defer clear(a.rules.commits)
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized, "the rules were changed by an actor other "+
		"than the ledger")
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		a.checkLedgerOpened(d)
	case events.LimitsChanged:
		a.check(ruleLedger, a.head.Format >= 2, UnknownVersion, "this event type is not allowed in log format 1")
		a.check(ruleChanges, d.Revision == a.rules.limitsRevision+1, RevisionGap, fmt.Sprintf("revision %d of the ledger's limits is out "+
			"of sequence: the previous revision is %d", d.Revision, a.rules.limitsRevision))
		a.rules.limits, a.rules.limitsRevision = d.Limits, d.Revision
	case events.ClockConfirmed:
		a.checkClockConfirmed(d)
	case events.ConfigApplied:
		a.check(ruleChanges, d.Revision > a.rules.configRevision, RevisionGap, fmt.Sprintf("revision %d of the configuration is not "+
			"higher than the previous revision, which is %d", d.Revision, a.rules.configRevision))
		a.rules.configRevision = d.Revision
	case events.KeyChanged:
		a.check(ruleLedger, a.head.Format >= 2, UnknownVersion, "this event type is not allowed in log format 1")
		a.rules.hasRotatedPayloadKey = a.rules.hasRotatedPayloadKey || d.Key == events.KeyOfPayloads
		if d.Key == events.KeyOfHeads {
			former, err := checkpoint.ParseVerifier(d.Former)
			if err == nil {
				former, err = former.Successor(d.Statement)
			}
			a.check(ruleAuthority, err == nil && former.String() == d.PublicKey, SignatureInvalid, "the new head-signing key is not signed by "+
				"the previous key")
		}
	case events.LedgerRecovered:
		a.check(ruleLedger, d.OldFingerprint == a.head.Store, ForeignLedger, "the ledger was recovered from a store other "+
			"than the one recorded in the log")
		a.check(ruleLedger, d.Confirmed != nil || d.LastGood.Seq+1 == a.at.Seq, SequenceGap, "the recovery event does not immediately "+
			"follow the last valid entry")
		a.check(ruleLedger, d.Confirmed == nil || d.OldFingerprint == d.NewFingerprint, ForeignLedger, "confirming the ledger's location must not "+
			"change the store's fingerprint")
		a.head.Store = d.NewFingerprint
		if d.HistoryMissing {
			a.markEffectsOpenAtGap()
		}
		if d.Confirmed != nil {
			a.noteConfirmation(d.Confirmed)
		}
	case events.OperationRegistered:
		a.checkOperationRegistered(ev, d)
	case events.OperationRetired:
		c := a.rules.contracts[contractVersion{ev.Operation, d.Version}]
		if a.check(ruleTransitions, c != nil && !c.retired, IllegalTransition, "the event retires an operation version that "+
			"is not registered or has already been retired") {
			c.retired = true
			a.rules.noteClosings(ev.Operation, ev.Time)
		}
	case events.PolicyChanged:
		a.checkPolicyChanged(d)
	case events.AccessChanged:
		a.checkAccessChanged(d)
	case events.PasskeysChanged:
		a.checkPasskeysChanged(d)
	case events.AccountPinned:
		a.checkAccountPinned(d)
	case events.TokenAdded:
		a.checkTokenAdded(d.Token)
	case events.TokenRemoved:
		a.checkTokenRemoved(d)
	default: // not a rule change
	}
}

func (a *Audit) checkLedgerOpened(d events.LedgerOpened) {
	a.check(ruleLedger, d.LedgerID == a.head.Ledger, ForeignLedger, "the event opens a different ledger")
	if a.head.Store != "" {
		a.check(ruleLedger, d.StoreFingerprint == a.head.Store, ForeignLedger, "the store's fingerprint does not match the "+
			"fingerprint recorded earlier in the log")
	}
	a.head.Store = d.StoreFingerprint
	format := max(d.Format, 1)
	a.check(ruleLedger, format >= a.head.Format && d.Format != 1, UnknownVersion, "the log format was downgraded")
	a.check(ruleLedger, !d.Standby || format >= 2 && d.Limits == a.rules.limits, UnknownVersion, "a standby changed the ledger's limits, or "+
		"joined a ledger that uses log format 1")
	a.check(ruleLedger, d.Store == events.Store{} || format >= 2 && !d.Standby, UnknownVersion, "the store's settings can be recorded only "+
		"by the leader, and only in log format 2 or later")
	a.check(ruleLedger, a.head.Format < 2 || d.Limits == a.rules.limits, RulesInvalid, "the ledger's limits must not be changed by "+
		"the event that opens the ledger")
	if d.Handover {
		a.check(ruleLedger, a.head.Format >= 8 && !d.Standby, UnknownVersion, "a handover can be recorded only by a leader, and not before log format 8")
	}
	if a.head.Format < 6 && format >= 6 {
		a.countEarlierToolErrors()
	}
	if a.head.Format < 7 {
		a.head.GapsBeforeFormat7 = a.head.Gaps
	}
	hadSharedHolds := a.head.Format < 7
	a.head.Format, a.rules.format = format, format
	if len(a.rules.generations) == 0 {
		a.rules.recordNewUsers(nil)
	}
	if hadSharedHolds && format >= 7 {
		a.splitHolds()
	}
	a.head.Nodes[d.Node] = d.Writer
	a.rules.limits = d.Limits
	if format >= 2 {
		a.rules.limitsRevision = max(a.rules.limitsRevision, 1)
	}
}

func (a *Audit) checkOperationRegistered(ev *events.Event, d events.OperationRegistered) {
	key := contractVersion{ev.Operation, d.Version}
	a.check(ruleUnique, a.rules.contracts[key] == nil, DuplicateOperation, "this version of the operation is already registered")
	c, err := operation.CompileIn(a.head.Format, "contract", []byte(d.Contract))
	if !a.check(ruleChanges, err == nil, RulesInvalid, "the contract does not compile") {
		return
	}
	a.check(ruleDigests, c.Digest == d.Digest, DigestMismatch, "the recorded digest does not match the contract's text")
	a.check(ruleChanges, c.Name == ev.Operation && c.Version == d.Version, OperationMismatch, "the contract's name or version does not match the event")
	if a.rules.contracts[key] == nil {
		a.checkNewKey(c)
		a.rules.contracts[key] = &contract{Contract: c}
		a.rules.versions[c.Name] = append(a.rules.versions[c.Name], c)
		a.rules.noteClosings(c.Name, ev.Time)
	}
}

func (a *Audit) checkPolicyChanged(d events.PolicyChanged) {
	a.check(ruleDigests, d.PolicySHA256 == events.DigestBytes([]byte(d.Policy)), DigestMismatch, "\"policy_sha256\" does not match the digest "+
		"of the policy text")
	a.check(ruleChanges, d.Revision == a.rules.revision+1, RevisionGap, fmt.Sprintf("policy revision %d is out of sequence: the "+
		"previous revision is %d", d.Revision, a.rules.revision))
	if len(d.Policy) > policy.MaxTextBeforeFormat3 {
		a.requireFormat3("a policy longer than 48 KiB")
	}
	p, err := policy.Parse([]byte(d.Policy), nil)
	a.check(ruleChanges, err == nil, RulesInvalid, "the policy cannot be parsed")
	a.rules.revision, a.rules.digest, a.rules.policy = d.Revision, d.PolicySHA256, p
	a.rules.hasQuorums = a.head.Format >= 3 && p.HasQuorums()
	if a.rules.hasQuorums {
		a.check(ruleChanges, p.CheckQuorums() == nil, RulesInvalid, "the policy has an invalid @approvals or @approvers annotation")
	}
}

func (a *Audit) checkAccessChanged(d events.AccessChanged) {
	a.check(ruleChanges, d.Revision == a.rules.access+1, RevisionGap, fmt.Sprintf("revision %d of the user list is out of "+
		"sequence: the previous revision is %d", d.Revision, a.rules.access))
	a.rules.access = d.Revision
	before, who := a.rules.users, map[string]bool{}
	a.rules.users = make(map[events.Actor]events.User, len(d.Users))
	for _, u := range d.Users {
		actor := events.ActorOf(u.Tenant, u.Principal)
		_, twice := a.rules.users[actor]
		a.check(ruleChanges, !twice && u.Tenant != events.SystemTenant && u.Principal != events.SystemPrincipal, RulesInvalid,
			"a principal is listed twice, or uses a reserved name")
		a.rules.users[actor] = delayUser(u, a.rules.clockOffset)
		if u.ID != "" || u.Log != nil || u.ExpiresAt != 0 {
			a.requireFormat2("a user with a \"user_id\", \"expires_at\" or \"log\" field")
		}
		a.check(ruleChanges, a.rules.format < 2 || !who[u.Identity()], RulesInvalid, "two principals have the same user identity")
		if len(u.Groups) > 0 {
			a.requireFormat3("a user who belongs to a group")
		}
		who[u.Identity()] = true
		a.check(ruleChanges, a.rules.claimKeys(u), RulesInvalid, "a key was moved from one user to another")
	}
	a.rules.recordNewUsers(before)
	a.rules.retainPasskeys(who)
	a.checkEmails(d.Users)
	a.rules.dropTokensOfFormerUsers(before)
}

// checkRole checks that an actor belongs to the tenant and has one of the given roles.
func (a *Audit) checkRole(actor events.Actor, tenant events.Tenant, roles ...events.Role) (events.User, bool) {
	u, known := a.rules.users[actor]
	ok := false
	for _, r := range roles {
		ok = ok || u.Role == r
	}
	return u, a.check(ruleAuthority, known && ok && u.Tenant == tenant && !u.Expired(a.now), Unauthorized, "the actor does not have the required role in the tenant")
}

// lookupContract returns the contract that a binding refers to, or nil.
func (r *rules) lookupContract(b *events.Binding) *contract {
	c := r.contracts[contractVersion{b.Operation, b.OperationVersion}]
	if c == nil || c.Digest != b.OperationDigest {
		return nil
	}
	return c
}

// newestContract returns an operation's newest unretired version, or nil.
func (r *rules) newestContract(name events.OperationName) (newest *contract) {
	for _, v := range r.versions[name] {
		c := r.contracts[contractVersion{v.Name, v.Version}]
		if isNewer := newest == nil || c.Version > newest.Version; isNewer && !c.retired {
			newest = c
		}
	}
	return newest
}

// buildPolicyRequest builds the policy request for a principal's action on an effect.
func (r *rules) buildPolicyRequest(action string, who events.Actor, e *effectRecord, c *contract) policy.Request {
	u, b := r.users[who], &e.Prepared.Binding
	return policy.Request{Action: action, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role, Operation: b.Operation,
		Context: policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: e.Prepared.Context.Auth, Subject: e.Prepared.Context.Subject,
			Exposed: func() map[string]any { return e.exposedFields(c) }, Lacks: r.versions[c.Name].Lack, Free: r.versions[c.Name].Free, Supports: c.GuaranteesIn(r.format)}}
}

// allows reports whether the logged policy allows an action.
func (r *rules) allows(action string, who events.Actor, e *effectRecord) bool {
	c := r.lookupContract(&e.Prepared.Binding)
	if _, known := r.users[who]; !known || c == nil {
		return false
	}
	return r.policy.DecideIn(r.format, r.buildPolicyRequest(action, who, e, c)).Allow
}

// forbids reports whether a `forbid` of the logged policy applies to a request.
func (r *rules) forbids(request policy.Request) bool {
	if r.policy == nil {
		return false
	}
	d := r.policy.DecideIn(r.format, request)
	return !d.Allow && len(d.Determining) > 0
}

// canCommit reports whether the policy allows committing an effect. The result is cached until the
// rules change.
func (r *rules) canCommit(e *effectRecord) bool {
	may, cached := r.commits[e.ID]
	if !cached {
		may = r.allows(policy.ActionCommit, e.actor(), e)
		r.commits[e.ID] = may
	}
	return may
}
