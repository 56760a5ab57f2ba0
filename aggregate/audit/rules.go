package audit

import (
	"fmt"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// rules is what decides, as logged up to the event that is being checked.
type rules struct {
	format    int // of the log: its policy decides by the rules of it
	limits    events.Limits
	bounds    int64 // revision of the limits
	users     map[events.Actor]events.User
	had       map[events.Actor][]string   // the users of a name, in their order; of format 2 on
	keys      map[string]string           // whose each key is or was; of format 2 on
	passkeys  map[string][]events.Passkey // by the identity of their user; of format 2 on
	access    int64                       // revision
	revision  int64                       // of the policy
	digest    events.Digest
	policy    *policy.Policy
	contracts map[version]*contract
	versions  map[events.OperationName]operation.Versions
	commits   map[events.EffectID]bool // whether the policy lets an effect that is not over be committed, where it was asked
}

type version struct {
	name    events.OperationName
	version int64
}

type contract struct {
	*operation.Contract
	retired bool
}

func newRules() rules {
	return rules{users: map[events.Actor]events.User{}, had: map[events.Actor][]string{}, keys: map[string]string{}, passkeys: map[string][]events.Passkey{}, contracts: map[version]*contract{}, versions: map[events.OperationName]operation.Versions{}, commits: map[events.EffectID]bool{}}
}

// govern checks and keeps the events that make the rules. Only the ledger itself
// writes them.
func (a *Audit) govern(ev *events.Event) {
	defer clear(a.rules.commits)
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized, "only the ledger itself changes its rules")
	switch d := ev.Data.(type) {
	case events.LedgerOpened:
		a.opened(d)
	case events.LimitsChanged:
		a.check(ruleLedger, a.head.Format >= 2, UnknownVersion, "a log of format 1 has no such event")
		a.check(ruleChanges, d.Revision == a.rules.bounds+1, RevisionGap, fmt.Sprintf("limits revision %d follows %d", d.Revision, a.rules.bounds))
		a.rules.limits, a.rules.bounds = d.Limits, d.Revision
	case events.KeyChanged:
		a.check(ruleLedger, a.head.Format >= 2, UnknownVersion, "a log of format 1 has no such event")
		if d.Key == events.KeyOfHeads {
			former, err := checkpoint.ParseVerifier(d.Former)
			if err == nil {
				former, err = former.Successor(d.Statement)
			}
			a.check(ruleAuthority, err == nil && former.String() == d.PublicKey, SignatureInvalid, "the key of the heads has another one in its place, which it has not signed")
		}
	case events.LedgerRecovered:
		a.check(ruleLedger, d.OldFingerprint == a.head.Store, ForeignLedger, "recovered from another store than the pinned one")
		a.check(ruleLedger, d.Confirmed != nil || d.LastGood.Seq+1 == a.at.Seq, SequenceGap, "the recovery is not recorded right behind the last good entry")
		a.check(ruleLedger, d.Confirmed == nil || d.OldFingerprint == d.NewFingerprint, ForeignLedger, "a confirmed place changes the store")
		a.head.Store = d.NewFingerprint
		if d.HistoryMissing {
			a.strand()
		}
	case events.OperationRegistered:
		a.registered(ev, d)
	case events.OperationRetired:
		c := a.rules.contracts[version{ev.Operation, d.Version}]
		if a.check(ruleTransitions, c != nil && !c.retired, IllegalTransition, "what is retired is not registered, or retired already") {
			c.retired = true
		}
	case events.PolicyChanged:
		a.policyChanged(d)
	case events.AccessChanged:
		a.accessChanged(d)
	case events.PasskeysChanged:
		a.passkeysChanged(d)
	default: // not an event of the rules
	}
}

func (a *Audit) opened(d events.LedgerOpened) {
	a.check(ruleLedger, d.LedgerID == a.head.Ledger, ForeignLedger, "another ledger is opened")
	if a.head.Store != "" {
		a.check(ruleLedger, d.StoreFingerprint == a.head.Store, ForeignLedger, "the store has another fingerprint than the pinned one")
	}
	a.head.Store = d.StoreFingerprint
	format := max(d.Format, 1)
	a.check(ruleLedger, format >= a.head.Format && d.Format != 1, UnknownVersion, "the log goes back to an earlier format")
	a.check(ruleLedger, !d.Standby || format >= 2 && d.Limits == a.rules.limits, UnknownVersion, "a standby changes the ledger that it enters, or enters one of an earlier format")
	a.check(ruleLedger, d.Store == events.Store{} || format >= 2 && !d.Standby, UnknownVersion, "a standby says how the log is kept, or a log of format 1 does")
	a.check(ruleLedger, a.head.Format < 2 || d.Limits == a.rules.limits, RulesInvalid, "who opens the ledger changes its limits")
	if a.head.Format, a.rules.format = format, format; len(a.rules.had) == 0 {
		a.rules.arrive(nil)
	}
	a.head.Nodes[d.Node] = d.Writer
	a.rules.limits = d.Limits
	if format >= 2 {
		a.rules.bounds = max(a.rules.bounds, 1)
	}
}

func (a *Audit) registered(ev *events.Event, d events.OperationRegistered) {
	key := version{ev.Operation, d.Version}
	a.check(ruleUnique, a.rules.contracts[key] == nil, DuplicateOperation, "the version is registered already")
	c, err := operation.CompileIn(a.head.Format, "contract", []byte(d.Contract))
	if !a.check(ruleChanges, err == nil, RulesInvalid, "the contract does not compile") {
		return
	}
	a.check(ruleDigests, c.Digest == d.Digest, DigestMismatch, "digest is not that of the contract")
	a.check(ruleChanges, c.Name == ev.Operation && c.Version == d.Version, OperationMismatch, "the contract has another name or version")
	if a.rules.contracts[key] == nil {
		a.rules.contracts[key] = &contract{Contract: c}
		a.rules.versions[c.Name] = append(a.rules.versions[c.Name], c)
	}
}

func (a *Audit) policyChanged(d events.PolicyChanged) {
	a.check(ruleDigests, d.PolicySHA256 == events.DigestBytes([]byte(d.Policy)), DigestMismatch, "policy_sha256 is not that of the policy")
	a.check(ruleChanges, d.Revision == a.rules.revision+1, RevisionGap, fmt.Sprintf("policy revision %d follows %d", d.Revision, a.rules.revision))
	if len(d.Policy) > policy.MaxTextBeforeFormat3 {
		a.since3("a policy longer than 48 KiB")
	}
	p, err := policy.Parse([]byte(d.Policy), nil)
	a.check(ruleChanges, err == nil, RulesInvalid, "the policy does not parse")
	a.rules.revision, a.rules.digest, a.rules.policy = d.Revision, d.PolicySHA256, p
}

func (a *Audit) accessChanged(d events.AccessChanged) {
	a.check(ruleChanges, d.Revision == a.rules.access+1, RevisionGap, fmt.Sprintf("access revision %d follows %d", d.Revision, a.rules.access))
	a.rules.access = d.Revision
	before, who := a.rules.users, map[string]bool{}
	a.rules.users = make(map[events.Actor]events.User, len(d.Users))
	for _, u := range d.Users {
		actor := events.ActorOf(u.Tenant, u.Principal)
		_, twice := a.rules.users[actor]
		a.check(ruleChanges, !twice && u.Tenant != events.SystemTenant && u.Principal != events.SystemPrincipal, RulesInvalid,
			"a principal is there twice, or is the ledger itself")
		a.rules.users[actor] = u
		if u.ID != "" || u.Log != nil || u.ExpiresAt != 0 {
			a.since2("a user_id, an end of a user, or who does not read the log,")
		}
		a.check(ruleChanges, a.rules.format < 2 || !who[u.Identity()], RulesInvalid, "two names are one user")
		who[u.Identity()] = true
		a.check(ruleChanges, a.rules.keeps(u), RulesInvalid, "a key passes from one user to another")
	}
	a.rules.arrive(before)
	a.rules.forget(who)
}

// role checks that an actor of a tenant has a role.
func (a *Audit) role(actor events.Actor, tenant events.Tenant, roles ...events.Role) (events.User, bool) {
	u, known := a.rules.users[actor]
	ok := false
	for _, r := range roles {
		ok = ok || u.Role == r
	}
	return u, a.check(ruleAuthority, known && ok && u.Tenant == tenant && !u.Expired(a.now), Unauthorized, "the actor has no role for this in the tenant")
}

// bound is the contract that a binding names, or nil.
func (l *rules) bound(b *events.Binding) *contract {
	c := l.contracts[version{b.Operation, b.OperationVersion}]
	if c == nil || c.Digest != b.OperationDigest {
		return nil
	}
	return c
}

// request asks what a principal may do with an effect.
func (l *rules) request(action string, who events.Actor, e *life, c *contract) policy.Request {
	u, b := l.users[who], &e.Prepared.Binding
	return policy.Request{Action: action, Tenant: u.Tenant, Principal: u.Principal, Role: u.Role, Operation: b.Operation,
		Context: policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: e.Prepared.Context.Auth, Subject: e.Prepared.Context.Subject,
			Exposed: func() map[string]any { return e.exposed(c) }, Lacks: l.versions[c.Name].Lack, Free: l.versions[c.Name].Free, Supports: l.supports(c)}}
}

// supports is what the policies of a log see of a contract's guarantees.
func (l *rules) supports(c *contract) []events.Guarantee {
	if l.format < 2 {
		return nil
	}
	return c.Guarantees()
}

// allows asks the logged policy.
func (l *rules) allows(action string, who events.Actor, e *life) bool {
	c := l.bound(&e.Prepared.Binding)
	if _, known := l.users[who]; !known || c == nil {
		return false
	}
	return l.policy.DecideIn(l.format, l.request(action, who, e, c)).Allow
}

// mayCommit asks whether an effect may be committed, once under the same rules.
func (l *rules) mayCommit(e *life) bool {
	may, asked := l.commits[e.ID]
	if !asked {
		may = l.allows(policy.ActionCommit, e.actor(), e)
		l.commits[e.ID] = may
	}
	return may
}
