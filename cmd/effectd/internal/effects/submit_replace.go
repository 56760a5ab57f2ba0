package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func (c *SubmitCmd) isReplacing() bool { return c.Replace || c.Replaces != "" }

// checkReplaceSupport refuses a correction on an old log, where it might not stop the old request.
func (c *SubmitCmd) checkReplaceSupport(ctx context.Context, l *client.Client) error {
	if !c.isReplacing() {
		return nil
	}
	status, err := l.Status(ctx)
	if err != nil {
		return err
	}
	return cli.CheckLogFormat(&status)
}

// buildSubmission adds to r the attempt that it retries or replaces.
func (c *SubmitCmd) buildSubmission(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest) (wire.SubmitRequest, error) {
	request := wire.SubmitRequest{PrepareRequest: r, Replaces: events.EffectID(c.Replaces)}
	err := c.checkReplaceSupport(ctx, l)
	if err == nil {
		err = c.checkRespelledSuccessor(ctx, e, l, r)
	}
	if err != nil || c.Replaces != "" {
		return request, err
	}
	request.Retry, request.RetryOf = c.Retry && !c.Queue, events.EffectID(c.RetryOf)
	if !c.Replace {
		return request, nil
	}
	x, err := l.Get(ctx, wire.GetRequest{RunID: *r.RunID, CausalID: *r.CausalID})
	newest := x.Request
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.UnknownEffect {
		newest, err = refusal.Request, nil
	}
	isBehindRequest := c.Queue && newest != nil && newest.State == wire.RequestQueued
	if isBehindRequest && x.EffectID == "" { // that request would be decided first, and this one denied
		return request, clierr.Hint(errors.New("nothing was queued, because an earlier request for the step is still in the queue, and can be sent"),
			"repeat this command without --queue, or after that request has been decided: %s",
			hint.New("get", "--as %s --run-id %s --step %s", e.Producer, c.RunID, c.CausalID))
	}
	if x.LatestAttempt != "" {
		x, err = l.Get(ctx, wire.GetRequest{EffectID: x.LatestAttempt})
	}
	hasOwnRequest := x.EffectID != "" && x.Reason != events.ReasonDuplicate
	if err == nil && !hasOwnRequest {
		err = c.checkStepName(ctx, e, l, r)
	}
	if err != nil {
		return request, err
	}
	if x.EffectID == "" {
		e.Note("warning: the run %q has no step %q, so this is a new request, unless the original is still queued under exactly this run and step",
			c.RunID, c.CausalID)
		return request, nil
	}
	if err := c.checkQueuedReturn(ctx, e, l, r, &x); err != nil {
		return request, err
	}
	if x.Replaceable || !c.Retry {
		return asCorrectionOf(x.EffectID, request), nil
	}
	return request, nil
}

// noteKeptVersion warns if a replacement was a mere repeat, and has left its step on an older version.
func (c *SubmitCmd) noteKeptVersion(ctx context.Context, e *cli.Env, l *client.Client, x *wire.Effect) {
	if !c.isReplacing() || c.Version != 0 || !x.Repeat || !x.Replaceable {
		return
	}
	operations, _ := l.Operations(ctx) // the request has succeeded, so an error only costs the warning
	newest := x.Version
	for _, o := range operations.Items {
		if o.Name == x.Operation && o.TakesNewSteps() {
			newest = max(newest, o.Version)
		}
	}
	if newest > x.Version {
		e.Note("warning: the request is unchanged, so the step keeps version %d; to move it, repeat this command with --version %d", x.Version, newest)
	}
}

// checkStepName refuses a correction that has no request of its own to correct, if another step has its
// business key or is spelled similarly. That step would keep its old values, and a respelling would be sent too.
func (c *SubmitCmd) checkStepName(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest) error {
	holder, err := batch.FindHolder(ctx, l, r)
	if holder == nil {
		return err
	}
	c.isMisnamed = true
	x := holder.Latest
	reason := cmp.Or(holder.Respelling, fmt.Sprintf("the business key %q belongs to another step:", x.BusinessKey))
	message := fmt.Sprintf("nothing was corrected or stopped, because %s the step %q in the run %q", reason, holder.Step, x.RunID)
	if len(x.MaxCost) > 0 {
		message += ", for " + e.Units().FormatCost(x.MaxCost) + ","
	}
	command := c.addRequest(hint.New("submit", "--run-id %s --step %s --replace", x.RunID, holder.Step), r)
	hints := []string{"if this request corrects that step, run: " + e.Suggest(command)}
	if holder.CanBeWithdrawn {
		hints = append(hints, "that step can still be sent with its old values, unless you correct it or run: "+e.Suggest(hint.New("withdraw", "%s", x.EffectID)))
	}
	switch {
	case holder.Respelling != "":
		hints = append(hints, "if this is separate work, submit it as a new step, without --replace")
	case holder.AllowsDuplicate:
		hints = append(hints, "if this is separate work, leave out --replace, so that an approver can decide")
	}
	return clierr.Hint(wire.NewError(wire.DuplicateEffect, message+" "+holder.Fate), "%s", strings.Join(hints, "\n  → "))
}

func asCorrectionOf(id events.EffectID, r wire.SubmitRequest) wire.SubmitRequest {
	r.Retry, r.Replaces, r.NoRevert = false, id, true
	return r
}

// submitOnce returns as soon as the ledger has decided the request.
func (c *SubmitCmd) submitOnce(ctx context.Context, e *cli.Env, l *client.Client, r wire.SubmitRequest) (wire.Effect, error) {
	if r.Replaces == "" {
		r.Wait = wire.WaitNone
		x, err := l.Submit(ctx, r)
		// With --retry, or if the step is newer than the lookup, only the ledger could tell that this is a correction.
		m := mismatchOf(err)
		if refusal, isRefusal := errors.AsType[*wire.Error](err); c.Replace && isRefusal && refusal.Code == wire.Paused {
			return x, clierr.Hint(err, "nothing was corrected; if a request for this step is still queued, a resume sends it as it is; %s",
				cli.QueuedRequestHint)
		}
		if !c.Replace || !slices.Contains(m.Members, "payload") {
			return x, err
		}
		r = asCorrectionOf(m.LatestAttempt, r)
	}
	x, err := connect.SubmitCorrection(ctx, l, r, cmp.Or(c.Timeout, cli.TerminalWaitTimeout))
	if m := mismatchOf(err); c.namesOutdatedAttempt(m) {
		return x, clierr.Hint(err, "%s", e.AdviceForOutdatedID(m))
	}
	if refusal, isRefusal := errors.AsType[*wire.Error](err); isRefusal && r.NoRevert && mismatchOf(err).Superseded {
		if latest, lookup := l.Get(ctx, wire.GetRequest{EffectID: refusal.Mismatch.LatestAttempt}); lookup == nil {
			return x, clierr.Hint(err, "this request may be out of date: %s", c.describeReturn(e, r.PrepareRequest, &latest, refusal))
		}
	}
	return x, explainUnapplied(e, l, r.Replaces, err)
}

func (c *SubmitCmd) describeReturn(e *cli.Env, r wire.PrepareRequest, latest *wire.Effect, refusal *wire.Error) string {
	back := batch.Return{Latest: latest, Refusal: refusal, Command: c.formatReplacement(r, latest.EffectID)}
	return cli.Sanitize(back.Describe(e.Units()))
}

// formatReplacement returns the command that submits r in place of an attempt, with this command's terms.
func (c *SubmitCmd) formatReplacement(r wire.PrepareRequest, replaces events.EffectID) string {
	return c.addRequest(hint.New("submit", "--run-id %s --step %s --replaces %s", c.RunID, *r.CausalID, replaces), r).String()
}

// addRequest completes a correction with this command's terms and the payload of r.
func (c *SubmitCmd) addRequest(submit hint.Command, r wire.PrepareRequest) hint.Command {
	submit = c.addTerms(submit, r)
	if c.Queue {
		submit = submit.With("--queue")
	} else if c.From != "" || c.Wait == wire.WaitNone { // a file does not wait for approvals either
		submit = submit.With("--wait=none")
	}
	if strings.HasPrefix(c.Payload, "@") {
		return submit.With("%s", c.Payload)
	}
	return submit.With("%s", string(r.Payload))
}

// addTerms adds the flags that give another command the terms of r.
func (c *SubmitCmd) addTerms(submit hint.Command, r wire.PrepareRequest) hint.Command {
	flags := map[string]*string{"task": &c.Task, "operation": &c.Operation, "expires": &c.Expires, "service": c.Service, "session": c.Session,
		"process": c.Process, "host-binding": c.HostBinding, "subject": c.Subject, "require": new(strings.Join(c.Require, ",")),
		"precondition": new(string(r.Precondition))}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if value := flags[name]; value != nil && *value != "" {
			submit = submit.With("--%s=%s", name, *value)
		}
	}
	if r.Version != 0 {
		submit = submit.With("--version=%s", r.Version)
	}
	for _, unit := range slices.Sorted(maps.Keys(r.MaxCost)) {
		submit = submit.With("--max-cost %s=%s", unit, r.MaxCost[unit])
	}
	return submit
}

// namesOutdatedAttempt reports whether --replaces has missed a later request, which can still be sent.
func (c *SubmitCmd) namesOutdatedAttempt(m wire.Mismatch) bool {
	if c.Replaces == "" || c.Replaces == string(m.LatestAttempt) || slices.Contains(m.Members, "operation") {
		return false
	}
	canBeSent := m.Advice == wire.AdviceWait || m.Advice == wire.AdviceRepeat || m.Advice == wire.AdviceRetry
	return canBeSent && !m.Stopped && !m.Superseded
}

// mismatchOf returns the zero value unless err describes a mismatch.
func mismatchOf(err error) wire.Mismatch {
	if refusal, isRefusal := errors.AsType[*wire.Error](err); isRefusal && refusal.Mismatch != nil {
		return *refusal.Mismatch
	}
	return wire.Mismatch{}
}

// explainUnapplied adds a hint to the error of a correction that has only stopped the old request.
func explainUnapplied(e *cli.Env, l *client.Client, named events.EffectID, err error) error {
	if connect.IsUndecided(err) {
		return clierr.Hint(err, "the correction is not applied unless you run the same command again; a longer --timeout waits longer")
	}
	m := mismatchOf(err)
	if !m.Stopped || m.Superseded {
		return err
	}
	x, lookupErr := l.Get(e.Ctx, wire.GetRequest{EffectID: m.LatestAttempt})
	text := "the correction was not applied, and the step needs attention; "
	switch {
	case m.Advice == wire.AdviceDone && lookupErr == nil:
		text += cmp.Or(words.LostCorrection(x.Verdict), "the earlier request was performed with its old values")
	case m.Advice == wire.AdviceDone:
		text += "the step was performed"
	case slices.Contains(m.Members, "operation"):
		text += "check --operation"
	case named != m.LatestAttempt && (m.Replaceable || m.Advice == wire.AdviceWait):
		text += "if these values are the latest, repeat this command with --replaces " + string(m.LatestAttempt)
	case m.Replaceable:
		text += "the earlier request was not performed, so run the same command again"
	default:
		text += "for the earlier request, " + m.Advice.Meaning()
	}
	if amounts := describeSuperseded(e.NewPage(e.Err), &x); amounts != "" {
		text += " (" + amounts + ")"
	}
	return clierr.Hint(err, "%s; to see the step, run: %s", cli.Sanitize(text), hint.New("get", "%s", m.LatestAttempt))
}
