package attention

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// This file puts the remedies of verdicts into words and commands. It never chooses one.

// recommended returns the first remedy of a verdict, or nil if the step can only be given up.
func recommended(v *wire.StepVerdict) *wire.Remedy {
	if len(v.Remedies) == 0 || isClosing(v.Remedies[0]) {
		return nil
	}
	return &v.Remedies[0]
}

func isClosing(r wire.Remedy) bool { return r.Verb == wire.EffectDismiss || r.Permanent }

// Advise describes the recommended remedy of one step to the owner, with its risks. It returns "" if there is none.
// The effect e is nil if it has been collected.
func Advise(tenant events.Tenant, v *wire.StepVerdict, e *aggregate.Effect) string {
	r := recommended(v)
	if r == nil {
		return ""
	}
	lift, rest := liftPause(*r)
	text := words.RemedySentence(rest)
	if r.Verb == wire.EffectSubmit {
		text = words.Remedy(rest, "")
	} else if c := command(*r, cmp.Or(r.EffectID, v.Latest)); c.Name != "" {
		text += ": " + SelectTenant(tenant, c).String()
	}
	parts := []string{text}
	a := groupAdvice{group: projector.ConcernGroup{Cause: v.Attention, Count: 1}, samples: []sample{{StepVerdict: v, effect: e}}}
	if corrections := a.adviseOnRefusedRequests(); len(corrections) > 0 {
		parts = []string{corrections[0].Text, ifFixedAtService + ", " + text}
	}
	for _, c := range lift {
		parts = append(parts, "to "+toLiftPause+": "+SelectTenant(tenant, c).String())
	}
	for _, risk := range r.Risks {
		parts = append(parts, words.Risk(risk))
	}
	return joinClauses(parts)
}

const toLiftPause = "lift the pause"

// liftPause returns the command that lifts the pause for which a remedy waits, if any, and a remedy whose
// description does not repeat that command.
func liftPause(r wire.Remedy) ([]hint.Command, wire.Remedy) {
	if r.Pause == nil || !slices.Contains(r.After, wire.AfterResume) {
		return nil, r
	}
	lift := words.SuggestRemedy(wire.Remedy{Verb: wire.LedgerResume, Pause: r.Pause}, "")
	r.Pause = nil
	return []hint.Command{lift}, r
}

// command returns the command of a remedy, with the effect last, or the zero value.
func command(r wire.Remedy, effect events.EffectID) hint.Command {
	c := words.SuggestRemedy(r, "")
	if r.Who == events.RoleProducer || r.Verb == wire.LedgerResume {
		return c
	}
	return c.With("%s", effect)
}

// A groupAdvice describes the remedies of a group's samples.
type groupAdvice struct {
	group   projector.ConcernGroup
	samples []sample
	absent  *bool // as in [wire.AttentionItem]
	// isRejected is set if the operation is held after a 401.
	isRejected bool
	// resubmission returns the operation's offer, or nil. It reads all unknown effects.
	resubmission func() *Resubmission
	room         []choice // the amendments that the remedies need first
}

// command returns the command line with which a remedy of x applies to the group.
func (a groupAdvice) command(x sample, r wire.Remedy) string {
	isAdmitted := x.effect != nil && x.effect.State == wire.StateAdmitted
	switch {
	case r.Who == events.RoleProducer:
		return words.RemedyCommand(r, "")
	case r.Verb == wire.PermitApprove:
		return listPending.String()
	case r.Verb == wire.EffectReconcile && a.canReconcileAll(r.Method):
		return reconcileAll(a.group.Operation, r.Method).String()
	case r.ReleaseKey && r.EffectID != "": // that attempt is not the listed one
		return command(r, r.EffectID).String()
	case r.ReleaseKey && x.hasDeferredReturn():
		return recordReturn.String()
	case r.Verb != wire.EffectRetry, isReliedOn(r):
		return command(r, "EFFECT").String()
	case isAdmitted && !r.Replace:
		return retryBacklog(a.group.Operation).String()
	}
	retry := hint.New("retry", "")
	if r.Replace {
		retry = retry.With("--replace")
	}
	if slices.Contains(r.After, wire.AfterTask) {
		retry = retry.With("--to-task TASK")
	}
	return narrow(retry.With("--operation %s --cause %s", a.group.Operation, a.group.Cause), a.absent).String()
}

var listPending = hint.New("pending", "")

// retryBacklog sends the effects that are bound to replaced secrets, whether they still wait or have ended.
// Without the cause, it would also send the work that a limit or a budget has refused.
func retryBacklog(name events.OperationName) hint.Command {
	return hint.New("retry", "--operation %s --cause credential_changed", name)
}

// isRunnable reports whether an operator can run the remedy for a whole group without further arguments, once
// the group's own cause is fixed. After a gap or a reliance, each step first needs a check of its own.
func (a groupAdvice) isRunnable(r *wire.Remedy) bool {
	if r == nil || slices.Contains(r.Risks, wire.RiskGap) || isReliedOn(*r) || a.recommends(isAcknowledged) {
		return false
	}
	for _, p := range r.After {
		isCredential := p == wire.AfterRepair && a.isRejected
		if p != wire.AfterRoom && !isCredential {
			return false
		}
	}
	return r.Verb == wire.EffectRetry || r.Verb == wire.LedgerResume
}

func isAcknowledged(r wire.Remedy) bool { return slices.Contains(r.Risks, wire.RiskAcknowledged) }

// runnableCommand returns the first recommended remedy that is runnable, or "".
func (a groupAdvice) runnableCommand() string {
	for _, x := range a.samples {
		if r := recommended(x.StepVerdict); a.isRunnable(r) && !a.wouldBeRejectedAgain(*r) {
			return a.command(x, *r)
		}
	}
	return ""
}

// maxContinuations limits the length of an item. The list has the remedies of each step.
const maxContinuations = 6

// continuations returns a choice for each different way to continue the samples.
func (a groupAdvice) continuations() (all []choice) {
	counts := map[choice]int{}
	for _, x := range a.samples {
		var own []choice
		for _, r := range x.continuations() {
			lift, rest := liftPause(r)
			own = append(own, a.describe(x, rest))
			for _, c := range lift {
				own = append(own, suggest(toLiftPause, c))
			}
		}
		for _, c := range own {
			counts[c]++
			if counts[c] == 1 {
				all = append(all, c)
			}
		}
	}
	for i, c := range all {
		if counts[c] < len(a.samples) {
			all[i].Text = "for some, " + c.Text
		}
	}
	return all[:min(len(all), maxContinuations)]
}

// continuations returns the recommended remedy, and an operator's alternatives to it.
func (x sample) continuations() []wire.Remedy {
	first := recommended(x.StepVerdict)
	if first == nil {
		return nil
	}
	all := []wire.Remedy{*first}
	for _, other := range x.Remedies {
		isNamed := slices.ContainsFunc(all, func(r wire.Remedy) bool { return r.Verb == other.Verb })
		if other.Who == events.RoleOperator && !isClosing(other) && !isNamed && len(other.After) == 0 {
			all = append(all, other)
		}
	}
	return all
}

func (a groupAdvice) describe(x sample, r wire.Remedy) choice {
	c := choice{Text: words.RemedyPurpose(r), Command: a.command(x, r), Verb: r.Verb, Replace: r.Replace}
	first, unconditional := words.Prerequisites(r), r
	unconditional.After = nil
	if len(a.room) > 0 && slices.Equal(r.After, []wire.Prerequisite{wire.AfterRoom}) {
		first = "once there is room"
	}
	switch {
	case slices.Equal(r.After, []wire.Prerequisite{wire.AfterCorrection}):
		first, c.Text, c.Command = "", "its producer can correct it: submit the request again with --replace", ""
	case r.Who == events.RoleProducer:
		c.Text, c.Command = words.Remedy(unconditional, ""), ""
	case r.Who != events.RoleOperator:
		c.Text = words.RemedySentence(unconditional)
	case a.awaitsCredential(r):
		first, c.Text = "after you replace the credential", "send the backlog"
	case a.repeatsRefusedRequest(r):
		c.Text = ifFixedAtService + ", request it again unchanged"
	case r.Verb == wire.EffectSettle:
		c.Text = "look each up at the service, and record the outcome"
	case r.ReleaseKey && x.hasDeferredReturn():
		first, c.Text = ifReturned, toRecordReturn
	case isReliedOn(r):
		first = strings.TrimSuffix("after a review of the effects that rely on the step, "+first, ", ")
	case r.ReleaseKey && len(r.After) > 0 && r.EffectID == "":
		c.Text = "allow it to be done again"
	case x.isCall():
		c.Text = words.CallRemedyPurpose(r)
	}
	c.Text = inflect(a.group.Count, c.Text)
	if first != "" {
		c.Text = first + ", " + c.Text
	}
	return c
}

var (
	singular = regexp.MustCompile(`\b(it (was|stands|can)|its (key|cost)|its|it|the request)\b`)
	plurals  = map[string]string{"it was": "they were", "it stands": "they stand", "it can": "they can", "its key": "each key",
		"its cost": "their costs", "its": "their", "it": "them", "the request": "each request"}
)

// inflect fits a phrase about one effect to their number. The phrase must not contain a name that a user chose.
func inflect(count int64, phrase string) string {
	if count == 1 {
		return phrase
	}
	return singular.ReplaceAllStringFunc(phrase, func(one string) string { return plurals[one] })
}

func (a groupAdvice) awaitsCredential(r wire.Remedy) bool {
	return a.isRejected && slices.Contains(r.After, wire.AfterRepair)
}

// recommends reports whether the recommended remedy of any sample satisfies the predicate.
func (a groupAdvice) recommends(matches func(wire.Remedy) bool) bool {
	return slices.ContainsFunc(a.samples, func(x sample) bool {
		r := recommended(x.StepVerdict)
		return r != nil && matches(*r)
	})
}

// describeRisks returns a clause for each different risk of the recommended remedies.
func (a groupAdvice) describeRisks() (all []string) {
	counts := map[string]int{}
	for _, x := range a.samples {
		r := cmp.Or(recommended(x.StepVerdict), &wire.Remedy{})
		for _, risk := range r.Risks {
			counts[words.Risk(risk)]++
		}
		if r.Verb == wire.EffectSettle && x.isCall() {
			counts[words.ConfirmCallEnded]++
		}
	}
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		if counts[text] < len(a.samples) {
			text = "for some, " + text
		}
		all = append(all, text)
	}
	return all
}

// otherSteps has the only way to continue the work of some causes.
var otherSteps = map[events.Reason]string{
	events.ReasonDuplicate:   "request it as a new step",
	events.ReasonRunFinished: "withdraw it, and request it in a new run",
}

// adviseOnOtherStep names a way to continue that no verdict has, because it is another step. Otherwise
// the first choice would close work that nobody has done.
func (a groupAdvice) adviseOnOtherStep() []choice {
	how := otherSteps[events.Reason(a.group.Cause)]
	if how == "" || a.hasRemedy() {
		return nil
	}
	return []choice{{Text: inflect(a.group.Count, "if the work is still wanted, its producer can "+how)}}
}

// adviseOnStall points to the node, if no verdict can explain why the effects wait.
func (a groupAdvice) adviseOnStall() []choice {
	if a.group.Cause != wire.AttentionStalled || a.hasRemedy() {
		return nil
	}
	return []choice{suggest("check whether the node can send effects", hint.New("ledger status", ""))}
}

func (a groupAdvice) hasRemedy() bool { return a.recommends(func(wire.Remedy) bool { return true }) }

// closings returns the ways to give up work that has ended.
func (a groupAdvice) closings() (all []choice) {
	if !a.offers(wire.EffectDismiss) {
		return nil
	}
	dismiss := narrow(hint.New("dismiss", "--operation %s --cause %s --reason TEXT", a.group.Operation, a.group.Cause), a.absent)
	if a.group.Cause == wire.AttentionKeyReserved { // the choice that cannot pay twice comes first
		return []choice{suggestVerb(wire.EffectDismiss, "if the work was done by hand, silence this", dismiss),
			suggest("otherwise, free the key, and have the producer request a new step", hint.New("revoke", "%s --release-key", a.revokedEffect()))}
	}
	if a.offers(wire.PermitRevoke) {
		all = append(all, suggestVerb(wire.PermitRevoke, inflect(a.group.Count, "if it was done by hand, close it permanently"),
			hint.New("revoke", "EFFECT")))
	}
	return append(all, suggestVerb(wire.EffectDismiss, onlySilence, dismiss))
}

// revokedEffect returns the effect whose reserved key the group has met, or a placeholder unless there is only one.
func (a groupAdvice) revokedEffect() events.EffectID {
	if a.group.Count == 1 && len(a.samples) == 1 && a.samples[0].effect != nil {
		return a.samples[0].effect.Duplicate.Of
	}
	return "REVOKED_EFFECT"
}

const onlySilence = "only silence this"

func (a groupAdvice) offers(verb wire.Verb) bool {
	return slices.ContainsFunc(a.samples, func(x sample) bool { return x.Remedy(verb, false) != nil })
}

func listing(cause wire.AttentionCause, name events.OperationName, absent *bool) choice {
	return suggestVerb(wire.EffectList, "list the effects", narrow(hint.New("list", "--attention --cause %s --operation %s", cause, name), absent))
}
