package wire

import "github.com/effectd/effectd/events"

// A NodeVerb identifies a kind of request or broadcast that effectd nodes send to each other
// (specification section 6). Users are not allowed to publish or subscribe to the subjects of these
// verbs.
type NodeVerb string

// These verbs are requests to the leader. They are sent by a dispatcher, or by a node that has the
// configuration files.
const (
	NodeClaim   NodeVerb = "claim"
	NodeResult  NodeVerb = "result"
	NodeAbandon NodeVerb = "abandon"
	NodePropose NodeVerb = "propose"
	NodeWebhook NodeVerb = "webhook"
	// NodeUnapplied reports a webhook that cannot be applied to its effect.
	NodeUnapplied NodeVerb = "unapplied"
	// NodeEnter registers a new incarnation of a standby node, which allows that node to claim
	// effects.
	NodeEnter NodeVerb = "enter"
)

// NodeVerbs lists every NodeVerb.
func NodeVerbs() []NodeVerb {
	return []NodeVerb{NodeClaim, NodeResult, NodeAbandon, NodePropose, NodeEnter, NodeWebhook, NodeUnapplied}
}

// An UnappliedRequest reports evidence for an effect that has been collected, or whose payload has
// been shredded. With IdempotencyKey, it reports evidence for a key that was already sent, and names no step.
type UnappliedRequest struct {
	V           int                  `json:"v"`
	LedgerID    events.LedgerID      `json:"ledger_id"`
	Tenant      events.Tenant        `json:"tenant"`
	RunID       events.RunID         `json:"run_id"`
	CausalID    events.CausalID      `json:"causal_id"`
	Operation   events.OperationName `json:"operation"`
	Fingerprint events.Digest        `json:"fingerprint"`
	// The remaining fields are set only in log format 9.
	IsReturn       bool           `json:"is_return,omitzero"`
	IdempotencyKey string         `json:"idempotency_key,omitzero"`
	Outcome        events.Outcome `json:"outcome,omitzero"`
}

func (r *UnappliedRequest) check() *Error {
	if r.IdempotencyKey != "" {
		return firstError(CheckID("ledger_id", r.LedgerID), CheckToken("operation", r.Operation), CheckID("fingerprint", r.Fingerprint))
	}
	return firstError(CheckID("ledger_id", r.LedgerID), CheckToken("tenant", r.Tenant), CheckID("run_id", r.RunID),
		CheckID("causal_id", r.CausalID), CheckToken("operation", r.Operation), CheckID("fingerprint", r.Fingerprint))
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

// NodeAsk is the verb that a standby uses to forward a console user's request to the leader.
const NodeAsk NodeVerb = "ask"

// An AskRequest is a console request that a standby forwards to the leader. UserID is the identity
// that the user had when the standby authenticated them.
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

// An AskReply is the leader's reply to an [AskRequest]. It contains the reply or refusal to pass on
// to the user, along with the log's sequence number at the time that the leader replied.
type AskReply struct {
	Seq     uint64     `json:"seq"`
	Reply   events.Raw `json:"reply,omitzero"`
	Refusal *Error     `json:"refusal,omitzero"`
}

// A NodeBeat is the heartbeat that each node publishes several times a second. Its Taken and
// Answered fields identify each request by a 53-bit hash of the request's reply subject.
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

// NodeSubject returns the NATS subject on which the nodes of ledger l send messages with the verb
// v.
func NodeSubject(l events.LedgerID, v NodeVerb) string {
	return NodePrefix + string(l) + "." + string(v)
}

// Requests from dispatchers to the leader.
type (
	// NodeEffect contains the fields that are common to all node-to-node requests about an admitted
	// effect.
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
	// A ResultRequest reports the result of sending a claimed effect. Nonce is the secret that
	// proves that the sender holds the claim.
	ResultRequest struct {
		NodeEffect
		Nonce           string     `json:"nonce"`
		Result          SendResult `json:"result"`
		AuditIncomplete bool       `json:"audit_incomplete,omitzero"`
	}
	// SendResult is the result of sending an effect. If Outcome is empty, no outcome was proven.
	SendResult struct {
		Outcome      events.Outcome  `json:"outcome"`
		Means        events.Means    `json:"means,omitzero"`
		Reason       events.Reason   `json:"reason"`
		Evidence     events.Evidence `json:"evidence"`
		Cost         events.Amounts  `json:"cost,omitempty"`
		CostInvalid  bool            `json:"cost_invalid,omitzero"`
		ProviderRef  string          `json:"provider_ref,omitzero"`
		Retry        bool            `json:"retry,omitzero"`          // requires log format 3
		RetryAfterMS int64           `json:"retry_after_ms,omitzero"` // requires log format 3
	}
	// An EnterRequest announces a new incarnation of a node, which supersedes the node's earlier
	// incarnations.
	EnterRequest struct {
		V          int               `json:"v"`
		LedgerID   events.LedgerID   `json:"ledger_id"`
		Dispatcher events.Dispatcher `json:"dispatcher"`
		Program    string            `json:"program"`
	}
	// A WebhookRequest reports an effect's result after a verified webhook has proven it.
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
	// UserID is the identity that the user had when they were invited to register the passkey.
	UserID string          `json:"user_id,omitzero"`
	Add    *events.Passkey `json:"add,omitzero"`
	Remove string          `json:"remove,omitzero"` // credential ID of the passkey to remove
}

// An AccountPin binds the user who has an email address to an account at an OpenID provider.
type AccountPin struct {
	Email   string         `json:"email"`
	Account events.Account `json:"account"`
}

// A ProposeRequest proposes exactly one change to the ledger's rules. It can set the user list, the
// policy or the limits, register a contract, retire an operation version, add or remove a passkey
// or token, or pin an account.
//
// For a change to the user list, policy or limits, Replaces is the revision that the proposal is
// based on. Zero means the current revision.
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
	// ConfigRevision is the revision of the configuration directory that the user list, policy or
	// limits come from, or zero. It requires log format 4, as does Config.
	ConfigRevision int64         `json:"config_revision,omitzero"`
	Config         *ConfigChange `json:"config,omitzero"`
	Pin            *AccountPin   `json:"pin,omitzero"` // requires log format 4
	// Stop and the attribution require log format 7.
	Stop *events.Dispatcher `json:"stop,omitzero"`
	events.Attribution
}

// A ConfigChange proposes to record a revision of the configuration directory as applied. The other
// fields are the revisions in the log that match its files, or zero if it has no such file.
type ConfigChange struct {
	Revision int64 `json:"revision"`
	Users    int64 `json:"users,omitzero"`
	Policy   int64 `json:"policy,omitzero"`
	Limits   int64 `json:"limits,omitzero"`
}

func (r *ProposeRequest) check() *Error {
	if r.V != events.Format {
		return FieldError(InvalidRequest, "v", "this version of effectd does not support the request's version")
	}
	parts := 0
	for _, named := range []bool{len(r.Users) > 0, r.Policy != "", r.Contract != "", r.Retire != "", r.Limits != nil, r.Passkey != nil, r.Token != nil, r.Config != nil, r.Pin != nil, r.Stop != nil} {
		if named {
			parts++
		}
	}
	if parts != 1 {
		return NewError(InvalidRequest, "exactly one of \"users\", \"policy\", \"contract\", \"retire\", \"limits\", "+
			"\"passkey\", \"token\", \"config\", \"pin\" and \"stop\" must be set")
	}
	return CheckID("ledger_id", r.LedgerID)
}

// A DecisionReply reports the leader's decision on a request from another node. The decision is
// recorded in the log at or before the entry with sequence number Seq, and SHA256 is that entry's
// digest. Refusal is set if the request was refused under the ledger's rules.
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

// check validates the request, except for the cost. An invalid cost is not a reason to reject the
// result, because the ledger charges the maximum cost in that case.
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
