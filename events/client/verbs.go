package client

import (
	"context"
	"errors"

	"github.com/effectd/effectd/events/wire"
)

// This file defines one method for each API request in section 6 of the specification. Each method
// is a typed wrapper around [Call].

// TaskOpen opens a new task. The task can be a root task, or a child of a task that the caller
// holds.
func (c *Client) TaskOpen(ctx context.Context, r wire.TaskOpenRequest) (wire.Task, error) {
	return Call[wire.TaskOpenRequest, wire.Task](ctx, c, wire.TaskOpen, r)
}

// TaskAmend changes the terms of an open task. Set the request's Revision to the task revision that
// the change is based on. If Revision is zero, TaskAmend reads the task and sends the current
// revision, so that a delayed request cannot undo a later amendment.
func (c *Client) TaskAmend(ctx context.Context, r wire.TaskAmendRequest) (wire.Task, error) {
	if r.Revision == 0 {
		t, err := c.TaskGet(ctx, wire.TaskGetRequest{TaskID: r.TaskID})
		if err != nil {
			return wire.Task{}, err
		}
		r.Revision = t.Revision
	}
	return Call[wire.TaskAmendRequest, wire.Task](ctx, c, wire.TaskAmend, r)
}

// TaskClose closes a task and all of its descendants, so that they cannot authorize any more
// effects.
func (c *Client) TaskClose(ctx context.Context, r wire.TaskCloseRequest) (wire.Task, error) {
	return Call[wire.TaskCloseRequest, wire.Task](ctx, c, wire.TaskCloseVerb, r)
}

// TaskGet reads a task and its budgets.
func (c *Client) TaskGet(ctx context.Context, r wire.TaskGetRequest) (wire.Task, error) {
	return Call[wire.TaskGetRequest, wire.Task](ctx, c, wire.TaskGet, r)
}

// TaskList returns a page of tasks, ordered by ID.
func (c *Client) TaskList(ctx context.Context, r wire.TaskListRequest) (wire.List[wire.Task], error) {
	return Call[wire.TaskListRequest, wire.List[wire.Task]](ctx, c, wire.TaskList, r)
}

// Prepare creates an effect and its immutable binding, without admitting the effect. Call
// [Client.Admit] to admit it later.
func (c *Client) Prepare(ctx context.Context, r wire.PrepareRequest) (wire.Effect, error) {
	return Call[wire.PrepareRequest, wire.Effect](ctx, c, wire.EffectPrepare, r)
}

// Admit admits a prepared effect.
func (c *Client) Admit(ctx context.Context, r wire.AdmitRequest) (wire.Effect, error) {
	return Call[wire.AdmitRequest, wire.Effect](ctx, c, wire.EffectAdmit, r)
}

// Submit prepares and admits an effect.
func (c *Client) Submit(ctx context.Context, r wire.SubmitRequest) (wire.Effect, error) {
	return Call[wire.SubmitRequest, wire.Effect](ctx, c, wire.EffectSubmit, r)
}

// Denials returns a page of the tenant's denials, newest first.
func (c *Client) Denials(ctx context.Context, r wire.DenialListRequest) (wire.List[wire.Denial], error) {
	return Call[wire.DenialListRequest, wire.List[wire.Denial]](ctx, c, wire.DenialsRead, r)
}

// Get returns the current state of an effect.
func (c *Client) Get(ctx context.Context, r wire.GetRequest) (wire.Effect, error) {
	return Call[wire.GetRequest, wire.Effect](ctx, c, wire.EffectGet, r)
}

// Response returns the stored service response for an effect, if one was retained.
func (c *Client) Response(ctx context.Context, r wire.ResponseRequest) (wire.Response, error) {
	return Call[wire.ResponseRequest, wire.Response](ctx, c, wire.EffectResponse, r)
}

// List returns a page of effects.
func (c *Client) List(ctx context.Context, r wire.ListRequest) (wire.List[wire.Effect], error) {
	return Call[wire.ListRequest, wire.List[wire.Effect]](ctx, c, wire.EffectList, r)
}

// Withdraw cancels an effect that has not been admitted yet.
func (c *Client) Withdraw(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	return Call[wire.EffectReasonRequest, wire.Effect](ctx, c, wire.EffectWithdraw, r)
}

// Pending returns a page of the effects that are waiting for approval, along with the statements
// that an approver signs to approve or deny them.
func (c *Client) Pending(ctx context.Context, r wire.PendingRequest) (wire.PendingList, error) {
	return Call[wire.PendingRequest, wire.PendingList](ctx, c, wire.PermitPending, r)
}

// Approve submits a signed approval.
func (c *Client) Approve(ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error) {
	return Call[wire.ApprovalRequest, wire.Effect](ctx, c, wire.PermitApprove, r)
}

// ApproveAll approves several effects with one passkey signature. Each effect is decided
// separately.
func (c *Client) ApproveAll(ctx context.Context, r wire.ApprovalRequest) (wire.Decisions, error) {
	return Call[wire.ApprovalRequest, wire.Decisions](ctx, c, wire.PermitApprove, r)
}

// DenyAll denies several effects with one passkey signature.
func (c *Client) DenyAll(ctx context.Context, r wire.ApprovalRequest) (wire.Decisions, error) {
	return Call[wire.ApprovalRequest, wire.Decisions](ctx, c, wire.PermitDeny, r)
}

// Deny submits a signed denial.
func (c *Client) Deny(ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error) {
	return Call[wire.ApprovalRequest, wire.Effect](ctx, c, wire.PermitDeny, r)
}

// Revoke closes the step of an effect permanently, and reserves its business key.
func (c *Client) Revoke(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	return Call[wire.RevokeRequest, wire.Effect](ctx, c, wire.PermitRevoke, wire.RevokeRequest{EffectID: r.EffectID, Reason: r.Reason})
}

// RevokeAndReleaseKey is like [Client.Revoke], but leaves the business key free for a new step. If the step has
// been revoked before, it frees the key.
func (c *Client) RevokeAndReleaseKey(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	return Call[wire.RevokeRequest, wire.Effect](ctx, c, wire.PermitRevoke, wire.RevokeRequest{EffectID: r.EffectID, Reason: r.Reason, ReleaseKey: true})
}

// Reconcile starts one time-limited attempt to determine the outcome of an unknown effect.
func (c *Client) Reconcile(ctx context.Context, r wire.ReconcileRequest) (wire.Effect, error) {
	return Call[wire.ReconcileRequest, wire.Effect](ctx, c, wire.EffectReconcile, r)
}

// Settle records the outcome of an unknown effect, with evidence.
func (c *Client) Settle(ctx context.Context, r wire.SettleRequest) (wire.Effect, error) {
	return Call[wire.SettleRequest, wire.Effect](ctx, c, wire.EffectSettle, r)
}

// Correct records the true cost of a settled effect, and closes its open contradictions. The request
// must contain a signed statement. The outcome does not change.
func (c *Client) Correct(ctx context.Context, r wire.CorrectRequest) (wire.Effect, error) {
	return Call[wire.CorrectRequest, wire.Effect](ctx, c, wire.EffectCorrect, r)
}

// Acknowledge records that an operator accepts the risk of an effect whose outcome is unknown. The
// effect remains `unknown` and keeps its reservation. For a settled effect, Acknowledge closes the
// open contradictions and clears the warning about evidence that could not be applied.
func (c *Client) Acknowledge(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	return Call[wire.EffectReasonRequest, wire.Effect](ctx, c, wire.EffectAcknowledge, r)
}

// Usage reports which records the ledger is retaining, who owns them, and how long they are
// retained.
func (c *Client) Usage(ctx context.Context) (wire.UsageReply, error) {
	return Call[wire.EmptyRequest, wire.UsageReply](ctx, c, wire.LedgerUsage, wire.EmptyRequest{})
}

// Shred erases the service responses that are stored for an effect. If the effect is
// terminal, Shred also erases its protected payload. For an effect with a protected payload, the
// reply's Repeat field is true if there was nothing left to erase. Copies can remain, for example
// in backups and in a disk's freed sectors.
func (c *Client) Shred(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	return Call[wire.EffectReasonRequest, wire.Effect](ctx, c, wire.PayloadShred, r)
}

// RunCancel cancels a run, so that no more of its effects are admitted.
func (c *Client) RunCancel(ctx context.Context, r wire.RunRequest) (wire.Run, error) {
	return Call[wire.RunRequest, wire.Run](ctx, c, wire.RunCancel, r)
}

// RunFinish records the final outcome of a run.
func (c *Client) RunFinish(ctx context.Context, r wire.RunRequest) (wire.Run, error) {
	return Call[wire.RunRequest, wire.Run](ctx, c, wire.RunFinish, r)
}

// RunGet returns the current state of a run.
func (c *Client) RunGet(ctx context.Context, r wire.RunRequest) (wire.Run, error) {
	return Call[wire.RunRequest, wire.Run](ctx, c, wire.RunGet, r)
}

// Operations lists all registered contracts, fetching every page.
func (c *Client) Operations(ctx context.Context) (wire.List[wire.Operation], error) {
	var all wire.List[wire.Operation]
	for {
		page, err := Call[wire.OperationListRequest, wire.List[wire.Operation]](ctx, c, wire.OperationList, wire.OperationListRequest{Cursor: all.Cursor})
		if err != nil {
			return wire.List[wire.Operation]{}, err
		}
		if all.Cursor != "" {
			page.Items = append(all.Items, page.Items...)
		}
		all = page
		if all.Cursor == "" {
			return all, nil
		}
	}
}

// Inclusion returns a proof that the events of an effect are in the log. If the whole proof does not
// fit in one message, Inclusion reads it in pages.
func (c *Client) Inclusion(ctx context.Context, r wire.InclusionRequest) (wire.Inclusion, error) {
	read := func() (wire.Inclusion, error) {
		return Call[wire.InclusionRequest, wire.Inclusion](ctx, c, wire.ProofInclusion, r)
	}
	proof, err := read()
	var refusal *wire.Error
	if r.Limit != 0 || !errors.As(err, &refusal) || refusal.Code != wire.RecordTooLarge {
		return proof, err
	}
	// The first page only selects the head, which fixes the proof while the log grows.
	r.Limit = 1
	if proof, err = read(); err != nil {
		return proof, err
	}
	r.Head, r.Limit = proof.Head, proofPageEvents
	for all := []wire.Included{}; ; r.Offset += r.Limit {
		if proof, err = read(); err != nil {
			return proof, err
		}
		all = append(all, proof.Events...)
		if len(proof.Events) < proofPageEvents {
			proof.Events = all
			return proof, nil
		}
	}
}

// proofPageEvents is the number of events in a page of a proof. An event takes about 2 KiB in a log
// of 2^40 events, so a page fits in the smallest message that a ledger's server may have, 1 MiB.
const proofPageEvents = 400

// Consistency returns the latest signed head and a proof that it extends an earlier head.
func (c *Client) Consistency(ctx context.Context, r wire.ConsistencyRequest) (wire.Consistency, error) {
	return Call[wire.ConsistencyRequest, wire.Consistency](ctx, c, wire.ProofConsistency, r)
}

// Status returns the status of the ledger.
func (c *Client) Status(ctx context.Context) (wire.Status, error) {
	return Call[wire.EmptyRequest, wire.Status](ctx, c, wire.LedgerStatus, wire.EmptyRequest{})
}
