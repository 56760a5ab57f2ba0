package wire

import "github.com/effectd/effectd/events"

// A NodeVerb is a request or broadcast between effectd nodes (SPEC 6). Users may neither publish
// nor subscribe on these subjects.
type NodeVerb string

// Requests to the leader from a dispatcher, or from a node that has the configuration files.
const (
	NodeClaim   NodeVerb = "claim"
	NodeResult  NodeVerb = "result"
	NodeAbandon NodeVerb = "abandon"
	NodePropose NodeVerb = "propose"
	NodeWebhook NodeVerb = "webhook"
	// NodeEnter registers a new incarnation of a standby, so that it may claim effects.
	NodeEnter NodeVerb = "enter"
)

// NodeVerbs lists every NodeVerb.
func NodeVerbs() []NodeVerb {
	return []NodeVerb{NodeClaim, NodeResult, NodeAbandon, NodePropose, NodeEnter, NodeWebhook}
}

// NodeAlive queries the leader's name and incarnation. Only the leader replies.
const NodeAlive NodeVerb = "alive"

// AliveReply identifies the leader and its incarnation.
type AliveReply struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
}

func (r *AliveReply) check() *Error {
	return firstError(CheckID("node", r.Node), CheckID("incarnation", r.Incarnation))
}

// Verbs for leader election and handover.
const (
	// NodeBeatVerb is the verb for heartbeats.
	NodeBeatVerb NodeVerb = "beat"
	// NodeHandOver is sent by the leader to make a standby take over.
	NodeHandOver NodeVerb = "hand-over"
	// NodeCede is sent by a standby to request a handover from the leader.
	NodeCede NodeVerb = "cede"
)

// NodeAsk forwards a request from a user of a standby's console to the leader.
const NodeAsk NodeVerb = "ask"

// An AskRequest is a console request that a standby forwards to the leader. UserID is the user's
// identity as of when the standby authenticated the user.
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
		return FieldError(InvalidRequest, "v", "this version of effectd does not support the request's version")
	}
	return firstError(CheckID("ledger_id", r.LedgerID), CheckID("tenant", r.Tenant), CheckID("principal", r.Principal), CheckID("user_id", r.UserID), CheckID("verb", r.Verb))
}

// An AskReply contains the reply or refusal for the user, and the log sequence number at the time
// of the reply.
type AskReply struct {
	Seq     uint64     `json:"seq"`
	Reply   events.Raw `json:"reply,omitzero"`
	Refusal *Error     `json:"refusal,omitzero"`
}

// A NodeBeat is a heartbeat, which each node publishes several times a second. In a heartbeat, each
// request is identified by a 53-bit hash of its reply subject.
type NodeBeat struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
	// Leaving is set if the node has stopped accepting requests, but is still replying to the
	// requests that it already accepted.
	Leaving  bool    `json:"leaving,omitzero"`
	Taken    []int64 `json:"taken,omitempty"`    // requests accepted since the last heartbeat
	Answered []int64 `json:"answered,omitempty"` // requests answered since the last heartbeat
}

func (r *NodeBeat) check() *Error {
	return firstError(CheckID("node", r.Node), CheckID("incarnation", r.Incarnation))
}

// HandOver is a request to transfer leadership from node From to node To. Taken lists the requests
// that the current leader has accepted and will still reply to.
type HandOver struct {
	From  events.Incarnation `json:"from"`
	To    events.Incarnation `json:"to,omitzero"`
	Taken []int64            `json:"taken,omitempty"`
}

func (r *HandOver) check() *Error { return CheckID("from", r.From) }

// NodeSubject returns the subject for a node verb of a ledger.
func NodeSubject(l events.LedgerID, v NodeVerb) string {
	return NodePrefix + string(l) + "." + string(v)
}

// Requests from dispatchers to the leader.
type (
	// NodeEffect is the common header of node requests about an admitted effect.
	NodeEffect struct {
		V            int             `json:"v"`
		LedgerID     events.LedgerID `json:"ledger_id"`
		EffectID     events.EffectID `json:"effect_id"`
		IntentSHA256 events.Digest   `json:"intent_sha256"`
	}
	// A ClaimRequest requests the exclusive right to send an effect.
	ClaimRequest struct {
		NodeEffect
		Dispatcher       events.Dispatcher `json:"dispatcher"`
		NonceSHA256      events.Digest     `json:"nonce_sha256"`
		DeadlineMS       int64             `json:"deadline_ms"`
		CredentialSHA256 events.Digest     `json:"credential_sha256,omitzero"`
	}
	// A ResultRequest reports the result of a claimed send. Nonce is the claim's secret.
	ResultRequest struct {
		NodeEffect
		Nonce           string     `json:"nonce"`
		Result          SendResult `json:"result"`
		AuditIncomplete bool       `json:"audit_incomplete,omitzero"`
	}
	// SendResult is the result of a send. An empty outcome means that no outcome was proven.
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
	// An EnterRequest announces a new incarnation of a node, which supersedes the node's earlier
	// incarnations.
	EnterRequest struct {
		V          int               `json:"v"`
		LedgerID   events.LedgerID   `json:"ledger_id"`
		Dispatcher events.Dispatcher `json:"dispatcher"`
		Program    string            `json:"program"`
	}
	// A WebhookRequest reports the result that a verified webhook proves.
	WebhookRequest struct {
		V        int             `json:"v"`
		LedgerID events.LedgerID `json:"ledger_id"`
		EffectID events.EffectID `json:"effect_id"`
		Result   SendResult      `json:"result"`
	}
	// An AbandonRequest reports that an effect cannot be sent, and why.
	AbandonRequest struct {
		NodeEffect
		Detail string `json:"detail"`
	}
)

// A PasskeyChange adds or removes a user's passkey.
type PasskeyChange struct {
	User events.Actor `json:"user"`
	// UserID is the user's identity at the time of the invitation.
	UserID string          `json:"user_id,omitzero"`
	Add    *events.Passkey `json:"add,omitzero"`
	Remove string          `json:"remove,omitzero"` // credential id of the passkey to remove
}

// A ProposeRequest proposes one change to the rules: a user list, a policy, a contract, a
// retirement, limits, a passkey or a token. Replaces is the revision of the user list, policy or
// limits that the proposal is based on, or 0 for the current revision.
type ProposeRequest struct {
	V        int                  `json:"v"`
	LedgerID events.LedgerID      `json:"ledger_id"`
	Users    []events.User        `json:"users,omitempty"`
	Policy   string               `json:"policy,omitzero"`
	Contract string               `json:"contract,omitzero"`
	Retire   events.OperationName `json:"retire,omitzero"`
	Limits   *events.Limits       `json:"limits,omitzero"`
	Passkey  *PasskeyChange       `json:"passkey,omitzero"`
	Token    *TokenChange         `json:"token,omitzero"`
	Version  int64                `json:"version,omitzero"` // the version to retire
	Replaces int64                `json:"replaces,omitzero"`
}

func (r *ProposeRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not support the request's version")
	}
	parts := 0
	for _, named := range []bool{len(r.Users) > 0, r.Policy != "", r.Contract != "", r.Retire != "", r.Limits != nil, r.Passkey != nil, r.Token != nil} {
		if named {
			parts++
		}
	}
	if parts != 1 {
		return NewError(InvalidRequest, "exactly one of \"users\", \"policy\", \"contract\", \"retire\", \"limits\", "+
			"\"passkey\" and \"token\" must be set")
	}
	return CheckID("ledger_id", r.LedgerID)
}

// A DecisionReply reports the leader's decision. The decision is in the log at or before entry Seq,
// whose digest is SHA256. Refusal is set if the rules refused the request.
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
		return FieldError(InvalidRequest, "v", "this version of effectd does not support the request's version")
	}
	return firstError(CheckID("ledger_id", r.LedgerID), CheckID("effect_id", r.EffectID), checkDigest("intent_sha256", r.IntentSHA256))
}

func (r *EnterRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not support the request's version")
	}
	return firstError(CheckID("ledger_id", r.LedgerID), CheckID("dispatcher.node", r.Dispatcher.Node),
		CheckID("dispatcher.incarnation", r.Dispatcher.Incarnation), CheckID("program", r.Program))
}

func (r *ClaimRequest) check() *Error {
	if r.DeadlineMS == 0 {
		return FieldError(InvalidRequest, "deadline_ms", "is required")
	}
	if r.CredentialSHA256 != "" {
		if refusal := checkDigest("credential_sha256", r.CredentialSHA256); refusal != nil {
			return refusal
		}
	}
	return firstError(r.NodeEffect.check(), CheckID("dispatcher.node", r.Dispatcher.Node), CheckID("dispatcher.incarnation", r.Dispatcher.Incarnation),
		checkDigest("nonce_sha256", r.NonceSHA256), CheckMS("deadline_ms", r.DeadlineMS))
}

// check does not validate the cost, because the rules charge the maximum for an invalid amount.
func (r *ResultRequest) check() *Error {
	if r.Result.Means != "" {
		if refusal := CheckOneOf("result.means", r.Result.Means, events.MeansAccepted, events.MeansCompleted); refusal != nil {
			return refusal
		}
	}
	return firstError(r.NodeEffect.check(), CheckID("nonce", r.Nonce),
		CheckOneOf("result.outcome", r.Result.Outcome, events.OutcomeUnknown, events.OutcomeSucceeded, events.OutcomeFailed,
			events.OutcomePartial, events.OutcomeNoEffect),
		CheckID("result.reason", r.Result.Reason), CheckID("result.evidence.source", r.Result.Evidence.Source))
}

func (r *AbandonRequest) check() *Error { return r.NodeEffect.check() }

func (r *DecisionReply) check() *Error { return checkDigest("sha256", r.SHA256) }

// checkDigest checks that d is a SHA-256 digest in lower-case hexadecimal.
func checkDigest(field string, d events.Digest) *Error {
	if !events.ValidDigest(string(d)) {
		return FieldError(InvalidRequest, field, "must be 64 lower-case hexadecimal characters")
	}
	return nil
}

// Validate checks the request.
func (r WebhookRequest) Validate() *Error {
	return firstError(CheckID("ledger_id", r.LedgerID), CheckID("effect_id", r.EffectID))
}
