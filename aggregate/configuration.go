package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Configuration
//
// A decision must not depend on the files that one node happens to have. So the owner's contracts,
// policy, user list and limits are recorded in the log, and decisions read only those copies.
// [rules] holds the first three, and is replaced as a whole on each change.
//
// For example, the owner changes the policy to forbid refunds above USD 500. [ChangePolicy] records
// the whole text as the next revision. Every later decision uses it, including the claim of a
// refund that was admitted before. [State.EndedByPolicy] shows beforehand which effects the change
// would end.
//
// A contract is one version of an operation. A registered version never changes, and can only be
// retired. A later version closes it to new steps and changed payloads (A39), and has a new business
// key only if the owner accepts the earlier effects that lack it (A40). A change can name the revision
// that it is based on, and is then refused if another change came first.
//
// This file has the lookups, the evaluation of the policy for one action, and [ApplyConfig].
// configuration_commands.go decides the other changes, and the commands that open the ledger,
// upgrade its format or record a node. configuration_versions.go relates the versions of an
// operation. Packages operation and policy define what the texts mean, and user.go covers
// identities. See specification sections 11, 13.
//
// Replay: Apply reaches the methods of [rules], the lookups of users and contracts, and
// [State.authorize]. It compiles contracts and evaluates the policy, so an edit in packages
// operation and policy can change a replay too. It reaches none of configuration_commands.go.
// aggregate/audit rechecks those commands' events, mostly in its rules.go and versions.go, which
// need the same change.

// rules contains the logged contracts, policy, users and pauses. It is immutable.
type rules struct {
	users  map[events.Actor]events.User
	access events.AccessChanged
	// previous users of each name, oldest first (since log format 2)
	former map[events.Actor][]Tenure
	// maps each retired key to its user (since log format 2)
	keys     map[string]string
	passkeys map[string][]events.Passkey // keyed by user identity (since log format 2)
	accounts map[string]events.Account   // keyed by user identity (since log format 4)
	// bearer tokens, keyed by ID (since log format 3)
	tokens        map[string]events.Token
	removedTokens []string                              // sorted IDs (since log format 7)
	versions      map[events.OperationName][]*Operation // each operation's versions, oldest first
	pauses        map[pauseKey]*wire.Pause              // since format 3
	revision      int64
	digest        events.Digest // digest of the policy text
	text          string
	policy        *policy.Policy
	// hasQuorums is true if the policy has @approvals or @approvers, and was logged in a format
	// that enforces those annotations.
	hasQuorums bool
}

// Operation is a registered contract version.
type Operation struct {
	Contract *operation.Contract
	Retired  bool
	// ClosedAt is the time since which a later version has closed this one, or zero.
	ClosedAt events.Instant
}

// User returns a principal's entry in the logged user list, with its expiries in ledger time.
func (s *State) User(a events.Actor) (events.User, bool) {
	u, ok := s.rules.users[a]
	u.ExpiresAt, u.FormerUntil = s.head.Clock.ledgerExpiry(u.ExpiresAt), s.head.Clock.ledgerExpiry(u.FormerUntil)
	return u, ok
}

// Users returns the logged user list, whose expiries are wall-clock times. The caller must not modify it.
func (s *State) Users() []events.User { return s.rules.access.Users }

// AccessRevision returns the revision of the user list.
func (s *State) AccessRevision() int64 { return s.rules.access.Revision }

// Policy returns the text, digest and revision of the owner's policy.
func (s *State) Policy() (text string, digest events.Digest, revision int64) {
	return s.rules.text, s.rules.digest, s.rules.revision
}

// Operations returns every registered operation version, sorted by name and then by version.
func (s *State) Operations() []*Operation {
	var out []*Operation
	for _, name := range slices.Sorted(maps.Keys(s.rules.versions)) {
		out = append(out, s.rules.versions[name]...)
	}
	return out
}

// Operation returns the given version of an operation, or nil if there is none. Version 0 selects
// the newest version that is not retired.
func (s *State) Operation(name events.OperationName, version int64) *Operation {
	vs := s.rules.versions[name]
	for i := len(vs) - 1; i >= 0; i-- {
		if version == 0 && !vs[i].Retired || vs[i].Contract.Version == version {
			return vs[i]
		}
	}
	return nil
}

// contract returns the exact contract that a binding refers to, or nil if it is not in the log.
func (s *State) contract(b *events.Binding) *Operation {
	o := s.Operation(b.Operation, b.OperationVersion)
	if o == nil || o.Contract.Digest != b.OperationDigest {
		return nil
	}
	return o
}

func (r *rules) withUsers(d events.AccessChanged) *rules {
	n := *r
	n.access = events.AccessChanged{Revision: d.Revision, Users: d.Users}
	n.users = make(map[events.Actor]events.User, len(d.Users))
	for _, u := range d.Users {
		n.users[events.ActorOf(u.Tenant, u.Principal)] = u
	}
	return n.withoutOrphanedPasskeys().withoutOrphanedTokens(r).withoutOrphanedAccounts(r)
}

// withPolicy returns a copy of the rules with a new policy. The log is authoritative, so the new
// policy replaces the old one even if this program cannot parse it. In that case, every request is
// denied.
func (r *rules) withPolicy(d events.PolicyChanged, enforceQuorums bool) *rules {
	n := *r
	n.revision, n.digest, n.text = d.Revision, d.PolicySHA256, d.Policy
	n.policy, _ = policy.Parse([]byte(d.Policy), nil)
	n.hasQuorums = enforceQuorums && n.policy.HasQuorums()
	return &n
}

// withOperation returns a copy of the rules that includes a contract version registered in the
// given log format. A contract that fails to compile is skipped, so no effect can use it.
func (r *rules) withOperation(format int, name events.OperationName, d events.OperationRegistered) *rules {
	c, err := operation.CompileIn(format, contractName(name, d.Version), []byte(d.Contract))
	if err != nil || c.Digest != d.Digest {
		return r
	}
	n := *r
	n.versions = maps.Clone(r.versions)
	vs := append(slices.Clone(n.versions[name]), &Operation{Contract: c})
	slices.SortFunc(vs, func(a, b *Operation) int { return int(a.Contract.Version - b.Contract.Version) })
	for i := 1; i < len(vs); i++ {
		if next := vs[i].Contract.After(vs[i-1].Contract); next != vs[i].Contract {
			vs[i] = &Operation{Contract: next, Retired: vs[i].Retired, ClosedAt: vs[i].ClosedAt}
		}
	}
	n.versions[name] = vs
	return &n
}

// contractName returns the name of a logged contract for use in errors.
func contractName(name events.OperationName, version int64) string {
	return fmt.Sprintf("%s/%d", name, version)
}

func (r *rules) withRetiredVersion(name events.OperationName, version int64) *rules {
	return r.withVersion(name, version, func(o *Operation) { o.Retired = true })
}

// withVersion returns a copy of the rules in which a copy of one version has been changed.
func (r *rules) withVersion(name events.OperationName, version int64, change func(*Operation)) *rules {
	n := *r
	n.versions = maps.Clone(r.versions)
	vs := slices.Clone(n.versions[name])
	for i, o := range vs {
		if o.Contract.Version == version {
			vs[i] = new(*o)
			change(vs[i])
		}
	}
	n.versions[name] = vs
	return &n
}

// versions returns all versions of an operation, including retired ones.
func (s *State) versions(name events.OperationName) (all operation.Versions) {
	for _, o := range s.rules.versions[name] {
		all = append(all, o.Contract)
	}
	return all
}

// authorize evaluates the owner's policy for one action.
func (s *State) authorize(action string, who events.User, o *operation.Contract, c policy.Context) (policy.Decision, policy.Request) {
	r := policy.Request{Action: action, Tenant: who.Tenant, Principal: who.Principal, Role: who.Role, Operation: o.Name, Context: c}
	if s.rules.policy == nil {
		return policy.Decision{}, r
	}
	return s.rules.policy.DecideIn(s.Format(), r), r
}

// MayAsk reports whether the policy might allow the producer to commit the operation, or to request
// approval for it, with at least one payload and one way to authenticate. If MayAsk returns false, the policy denies the
// operation regardless of the payload.
func (s *State) MayAsk(who events.User, o *Operation) bool {
	// Format 1 uses plain Cedar, which skips policies that fail to evaluate.
	return s.Format() < formatWithHiddenOperations || s.isPossible(who, policy.ActionCommit, o.Contract) || s.isPossible(who, policy.ActionRequestApproval, o.Contract)
}

// isPossible reports whether the policy might allow an action on some effect of a contract.
func (s *State) isPossible(who events.User, action string, k *operation.Contract) bool {
	costs := make(events.Amounts, len(k.Units))
	for _, u := range k.Units {
		costs[u] = 0
	}
	r := policy.Request{Action: action, Tenant: who.Tenant, Principal: who.Principal, Role: who.Role, Operation: k.Name,
		Context: policy.Context{Version: k.Version, MaxCost: costs, Lacks: s.versions(k.Name).Lack, Free: s.versions(k.Name).Free, Supports: k.GuaranteesIn(s.Format())}}
	return slices.ContainsFunc([]string{"", "any token"}, func(tokenID string) bool {
		r.Context.Auth = authentication(tokenID)
		return s.rules.policy.Possible(r)
	})
}

// loggableErrors converts policy errors to a form that the log can store.
func (s *State) loggableErrors(errors []events.PolicyError) []events.PolicyError {
	if s.Format() < formatWithPolicyErrors {
		return nil
	}
	return policy.Loggable(errors)
}

// policyErrors returns an error for each policy that cannot be evaluated for an effect, in the form
// in which such errors are stored in the log.
func (s *State) policyErrors(e *Effect) []events.PolicyError {
	user, _ := s.User(e.Actor())
	contract := s.contract(&e.Prepared.Binding)
	if contract == nil || s.rules.policy == nil {
		return nil
	}
	_, r := s.authorize(policy.ActionCommit, user, contract.Contract, s.policyContext(e, contract.Contract))
	return s.rules.policy.Failures(r)
}

// ApplyConfig records that a revision of the configuration directory has been loaded completely.
//
// Loading takes several commands, and nodes with different revisions may load at the same time. Two
// checks make the highest revision win. ApplyConfig is refused if the rules have changed since they
// matched the files, and a change is refused once its revision or a higher one has been recorded.
type ApplyConfig struct {
	Revision int64
	// Users, Policy and Limits are the revisions in the log that match the files. Zero disables the
	// check.
	Users, Policy, Limits int64
}

func (c ApplyConfig) decide(tx *draft) *wire.Error {
	switch {
	case c.Revision <= 0 || c.Revision > events.MaxAmount:
		return wire.FieldError(wire.InvalidRequest, "revision", "must be an integer from 1 to 2^53−1")
	case c.Revision == tx.s.head.ConfigRevision:
		tx.d.Repeat = true
		return nil
	}
	if refusal := cmp.Or(tx.s.checkConfigRevision(c.Revision), checkRevision(tx.s.rules.access.Revision, c.Users, "users"),
		checkRevision(tx.s.rules.revision, c.Policy, "policy"), checkRevision(tx.s.head.LimitsRevision, c.Limits, "limits")); refusal != nil {
		return refusal
	}
	tx.emit(systemSubject, events.ConfigApplied{Revision: c.Revision})
	return nil
}

// checkConfigRevision refuses a change from a revision of the configuration directory that is not
// higher than the last one that was applied. It accepts revision zero, which means none.
func (s *State) checkConfigRevision(revision int64) *wire.Error {
	if revision != 0 && revision <= s.head.ConfigRevision {
		return wire.FieldError(wire.IllegalTransition, "revision", fmt.Sprintf("the change comes from revision %d of the "+
			"configuration, but revision %d has been applied", revision, s.head.ConfigRevision))
	}
	return nil
}

// An older log format could store a rule without enforcing it. The rule keeps that meaning after an
// upgrade, until the owner records it again.

// CanEnforceQuorums reports whether the policy has ignored @approvals or @approvers annotations that
// would take effect if the same text were recorded again.
func (s *State) CanEnforceQuorums() bool {
	return s.IgnoresQuorums() && checkQuorums(s.rules.policy) == nil
}

// DescribeIgnoredQuorums explains why the policy's @approvals and @approvers annotations are not
// enforced, and how to enforce them. It returns "" if the policy has no ignored annotations.
func (s *State) DescribeIgnoredQuorums() string {
	if !s.IgnoresQuorums() {
		return ""
	}
	next := "run effectd policy apply"
	if s.rules.policy.CheckQuorums() != nil {
		next = "correct the annotations that effectd policy check reports, then " + next
	}
	return "the @approvals and @approvers annotations have no effect, so any one approver's signature is enough: the policy " +
		"was recorded in a log format older than 3. To enforce them, " + next
}

// DescribeUnenforcedRules returns a warning for each rule that applies to new effects and is not
// enforced because of the log format in which it was recorded.
func (s *State) DescribeUnenforcedRules() (warnings []string) {
	if w := s.DescribeIgnoredQuorums(); w != "" {
		warnings = append(warnings, w)
	}
	for _, name := range slices.Sorted(maps.Keys(s.rules.versions)) {
		if o := s.Operation(name, 0); o != nil && o.Contract.IgnoresStringFormats() {
			next := "increase the version in the operation file, then run effectd policy apply"
			warnings = append(warnings, fmt.Sprintf("the format and content keywords in the schema of operation %s have no effect, "+
				"because version %d was registered in log format 1. To enforce them, %s", name, o.Contract.Version, next))
		}
	}
	return warnings
}

// EndedByPolicy returns the unclaimed effects of all tenants that are authorized at the given time, and that a
// change to the given policy would end. It does not change s.
func (s *State) EndedByPolicy(text string, at events.Instant) (ended []*Effect) {
	trial := s.Branch()
	trial.rules = s.rules.withPolicy(events.PolicyChanged{Revision: s.rules.revision + 1, Policy: text}, true)
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted} {
		s.Longest(state, func(e *Effect, _ events.Instant) bool {
			if trial.endReason(e, at) == events.ReasonPolicyDenied && s.endReason(e, at) == "" {
				ended = append(ended, e)
			}
			return true
		})
	}
	return ended
}

// JudgeBy evaluates a newly prepared effect under both the logged policy and an alternative policy.
// Contracts and users come from the log in both cases. `failed` lists the errors from evaluating
// the alternative policy.
func (s *State) JudgeBy(e *Effect, other *policy.Policy) (logged, otherwise wire.Verdict, failed []events.PolicyError) {
	logged, otherwise = denyVerdict(), denyVerdict()
	user, _ := s.User(e.Actor())
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return logged, otherwise, failed
	}
	seen := s.policyContext(e, op.Contract)
	var proposed []policy.Quorum
	for _, action := range []string{policy.ActionCommit, policy.ActionRequestApproval} {
		decision, request := s.authorize(action, user, op.Contract, seen)
		mergeVerdict(&logged, action, decision)
		decision = other.Decide(request)
		// Report errors only if every earlier action was denied, because the ledger would not
		// evaluate this action otherwise.
		if otherwise.Decision == decisionDeny {
			failed = append(failed, decision.Failed...)
		}
		if mergeVerdict(&otherwise, action, decision); action == policy.ActionCommit {
			proposed = other.Quorums(decision)
		}
	}
	if logged.Decision == policy.ActionRequestApproval {
		logged.Quorums = ballot{quorums: s.quorums(e)}.progress()
	}
	if otherwise.Decision == policy.ActionRequestApproval {
		otherwise.Quorums = ballot{quorums: proposed}.progress()
	}
	return logged, otherwise, failed
}

// decisionDeny is the decision when the policy allows neither committing the effect nor requesting
// approval for it.
const decisionDeny = "deny"

func denyVerdict() wire.Verdict { return wire.Verdict{Decision: decisionDeny, Determining: []string{}} }

// mergeVerdict merges the policy's decision about one action into v. The first action that is
// allowed becomes the verdict. Until an action is allowed, v lists the policies responsible for the
// first explicit denial.
func mergeVerdict(v *wire.Verdict, action string, d policy.Decision) {
	switch {
	case v.Decision != decisionDeny:
	case d.Allow:
		v.Decision, v.Determining = action, d.Determining
	case len(v.Determining) == 0:
		v.Determining = d.Determining
	}
}
