package wire

import "github.com/effectd/effectd/events"

// NodeVerb is what one effectd process asks of the leader, or tells all (SPEC 6). No
// user may publish or subscribe there.
type NodeVerb string

// What a dispatcher asks, and a node that has the owner's files.
const (
	NodeClaim   NodeVerb = "claim"
	NodeResult  NodeVerb = "result"
	NodeAbandon NodeVerb = "abandon"
	NodePropose NodeVerb = "propose"
	// NodeEnter makes a new life of a standby known, so that it may claim.
	NodeEnter NodeVerb = "enter"
)

// NodeVerbs lists every NodeVerb.
func NodeVerbs() []NodeVerb {
	return []NodeVerb{NodeClaim, NodeResult, NodeAbandon, NodePropose, NodeEnter}
}

// NodeAlive asks which node leads, and which life of it. Only the leader answers.
const NodeAlive NodeVerb = "alive"

// AliveReply names the leader, and the life of its process.
type AliveReply struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
}

func (r *AliveReply) check() *Error {
	return firstOf(CheckID("node", r.Node), CheckID("incarnation", r.Incarnation))
}

// What nodes tell and ask each other about who leads.
const (
	// NodeBeatVerb is where each node says that it is there.
	NodeBeatVerb NodeVerb = "beat"
	// NodeHandOver asks a standby to take over from the leader that asks.
	NodeHandOver NodeVerb = "hand-over"
	// NodeCede asks the leader to hand over to the standby that asks.
	NodeCede NodeVerb = "cede"
)

// NodeAsk has the leader serve a request of somebody who is signed in to the console of a standby.
const NodeAsk NodeVerb = "ask"

// AskRequest is such a request. UserID is who had the name when the standby let the user in.
type AskRequest struct {
	V         int              `json:"v"`
	LedgerID  events.LedgerID  `json:"ledger_id"`
	Tenant    events.Tenant    `json:"tenant"`
	Principal events.Principal `json:"principal"`
	UserID    string           `json:"user_id"`
	Verb      Verb             `json:"verb"`
	Body      events.Raw       `json:"body"`
}

func (r *AskRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not know it")
	}
	return firstOf(CheckID("ledger_id", r.LedgerID), CheckID("tenant", r.Tenant), CheckID("principal", r.Principal), CheckID("user_id", r.UserID), CheckID("verb", r.Verb))
}

// AskReply is the answer to the user, or a refusal, and how far the log had come by then.
type AskReply struct {
	Seq     uint64     `json:"seq"`
	Reply   events.Raw `json:"reply,omitzero"`
	Refusal *Error     `json:"refusal,omitzero"`
}

// NodeBeat is what a node says of itself, several times a second. Requests are named by
// 53 bits of a digest of their reply subjects.
type NodeBeat struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
	// Leaving: it takes no request any more; what it has taken it answers.
	Leaving  bool    `json:"leaving,omitzero"`
	Taken    []int64 `json:"taken,omitempty"`    // since the last beat
	Answered []int64 `json:"answered,omitempty"` // since the last beat
}

func (r *NodeBeat) check() *Error {
	return firstOf(CheckID("node", r.Node), CheckID("incarnation", r.Incarnation))
}

// HandOver is asked of the node To, by the node From. Taken are the requests that a
// leader has taken, and answers itself.
type HandOver struct {
	From  events.Incarnation `json:"from"`
	To    events.Incarnation `json:"to,omitzero"`
	Taken []int64            `json:"taken,omitempty"`
}

func (r *HandOver) check() *Error { return CheckID("from", r.From) }

// NodeSubject is where the writer of a ledger is asked.
func NodeSubject(l events.LedgerID, v NodeVerb) string {
	return NodePrefix + string(l) + "." + string(v)
}

// What dispatchers ask, each about one admitted effect.
type (
	// NodeEffect begins each request between processes: its version, and what it
	// is about.
	NodeEffect struct {
		V            int             `json:"v"`
		LedgerID     events.LedgerID `json:"ledger_id"`
		EffectID     events.EffectID `json:"effect_id"`
		IntentSHA256 events.Digest   `json:"intent_sha256"`
	}
	// ClaimRequest asks for the one right to send.
	ClaimRequest struct {
		NodeEffect
		Dispatcher       events.Dispatcher `json:"dispatcher"`
		NonceSHA256      events.Digest     `json:"nonce_sha256"`
		DeadlineMS       int64             `json:"deadline_ms"`
		CredentialSHA256 events.Digest     `json:"credential_sha256,omitzero"`
	}
	// ResultRequest says what the claimed send proved. Nonce is the claim's secret.
	ResultRequest struct {
		NodeEffect
		Nonce           string     `json:"nonce"`
		Result          SendResult `json:"result"`
		AuditIncomplete bool       `json:"audit_incomplete,omitzero"`
	}
	// SendResult is what a send proved; without an outcome nothing is.
	SendResult struct {
		Outcome      events.Outcome  `json:"outcome"`
		Means        events.Means    `json:"means,omitzero"`
		Reason       events.Reason   `json:"reason"`
		Evidence     events.Evidence `json:"evidence"`
		Cost         events.Amounts  `json:"cost,omitempty"`
		CostInvalid  bool            `json:"cost_invalid,omitzero"`
		ProviderRef  string          `json:"provider_ref,omitzero"`
		Retry        bool            `json:"retry,omitzero"`          // log format 3
		RetryAfterMS int64           `json:"retry_after_ms,omitzero"` // log format 3
	}
	// EnterRequest says that a life of a node has begun, and that its earlier ones are over.
	EnterRequest struct {
		V          int               `json:"v"`
		LedgerID   events.LedgerID   `json:"ledger_id"`
		Dispatcher events.Dispatcher `json:"dispatcher"`
		Program    string            `json:"program"`
	}
	// AbandonRequest says that an effect cannot be sent, and why.
	AbandonRequest struct {
		NodeEffect
		Detail string `json:"detail"`
	}
)

// PasskeyChange gives a user a passkey, or takes one away.
type PasskeyChange struct {
	User   events.Actor    `json:"user"`
	UserID string          `json:"user_id,omitzero"` // who the user was when invited
	Add    *events.Passkey `json:"add,omitzero"`
	Remove string          `json:"remove,omitzero"` // its credential id
}

// ProposeRequest proposes one part of the rules: a table of users, a policy, a contract or
// the end of one, limits, or a passkey. Replaces is the revision of table, policy or limits that it was made from; 0 for
// whichever is in force.
type ProposeRequest struct {
	V        int                  `json:"v"`
	LedgerID events.LedgerID      `json:"ledger_id"`
	Users    []events.User        `json:"users,omitempty"`
	Policy   string               `json:"policy,omitzero"`
	Contract string               `json:"contract,omitzero"`
	Retire   events.OperationName `json:"retire,omitzero"`
	Limits   *events.Limits       `json:"limits,omitzero"`
	Passkey  *PasskeyChange       `json:"passkey,omitzero"`
	Version  int64                `json:"version,omitzero"` // of what is retired
	Replaces int64                `json:"replaces,omitzero"`
}

func (r *ProposeRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not know it")
	}
	parts := 0
	for _, named := range []bool{len(r.Users) > 0, r.Policy != "", r.Contract != "", r.Retire != "", r.Limits != nil, r.Passkey != nil} {
		if named {
			parts++
		}
	}
	if parts != 1 {
		return NewError(InvalidRequest, "want one part of the rules: users, policy, contract, retire, limits or passkey")
	}
	return CheckID("ledger_id", r.LedgerID)
}

// DecisionReply is what the writer decided. The entry Seq, whose body has SHA256,
// and what is before it hold the decision. Refusal is that of the rules.
type DecisionReply struct {
	Claimed  bool            `json:"claimed"`
	Repeat   bool            `json:"repeat"`
	EffectID events.EffectID `json:"effect_id,omitzero"`
	Seq      uint64          `json:"seq"`
	SHA256   events.Digest   `json:"sha256"`
	At       events.Instant  `json:"at"` // ledger time of the decision
	Refusal  *Error          `json:"refusal,omitzero"`
}

func (r *NodeEffect) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not know it")
	}
	return firstOf(CheckID("ledger_id", r.LedgerID), CheckID("effect_id", r.EffectID), checkDigest("intent_sha256", r.IntentSHA256))
}

func (r *EnterRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not know it")
	}
	return firstOf(CheckID("ledger_id", r.LedgerID), CheckID("dispatcher.node", r.Dispatcher.Node),
		CheckID("dispatcher.incarnation", r.Dispatcher.Incarnation), CheckID("program", r.Program))
}

func (r *ClaimRequest) check() *Error {
	if r.DeadlineMS == 0 {
		return FieldError(InvalidRequest, "deadline_ms", "it is required")
	}
	if r.CredentialSHA256 != "" {
		if refusal := checkDigest("credential_sha256", r.CredentialSHA256); refusal != nil {
			return refusal
		}
	}
	return firstOf(r.NodeEffect.check(), CheckID("dispatcher.node", r.Dispatcher.Node), CheckID("dispatcher.incarnation", r.Dispatcher.Incarnation),
		checkDigest("nonce_sha256", r.NonceSHA256), CheckMS("deadline_ms", r.DeadlineMS))
}

// check leaves the cost to the rules: an amount that is none charges the maximum.
func (r *ResultRequest) check() *Error {
	if r.Result.Means != "" {
		if refusal := CheckOneOf("result.means", r.Result.Means, events.MeansAccepted, events.MeansCompleted); refusal != nil {
			return refusal
		}
	}
	return firstOf(r.NodeEffect.check(), CheckID("nonce", r.Nonce),
		CheckOneOf("result.outcome", r.Result.Outcome, events.OutcomeUnknown, events.OutcomeSucceeded, events.OutcomeFailed,
			events.OutcomePartial, events.OutcomeNoEffect),
		CheckID("result.reason", r.Result.Reason), CheckID("result.evidence.source", r.Result.Evidence.Source))
}

func (r *AbandonRequest) check() *Error { return r.NodeEffect.check() }

func (r *DecisionReply) check() *Error { return checkDigest("sha256", r.SHA256) }

// checkDigest wants a SHA-256 in lower-case hexadecimal.
func checkDigest(field string, d events.Digest) *Error {
	if !events.ValidDigest(string(d)) {
		return FieldError(InvalidRequest, field, "want 64 lower-case hexadecimal characters")
	}
	return nil
}
