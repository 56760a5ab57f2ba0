package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file puts the remedies of a step's verdict into words. It only changes their order,
// in the same case as `attention`.

// Remedies returns the remedies that apply to the attempt x. It omits `retry --replace` if a plain
// retry does the same.
func Remedies(x *wire.Effect) []wire.Remedy {
	if x.Verdict == nil {
		return nil
	}
	all := slices.DeleteFunc(slices.Clone(x.Verdict.Remedies), func(r wire.Remedy) bool {
		isForLaterAttempt := r.EffectID == "" && x.Verdict.Latest != x.EffectID
		return isForLaterAttempt || repeatsPlainRetry(x.Verdict, r)
	})
	at := slices.IndexFunc(all, isCorrection)
	if at < 0 || !repeatsRefusedRequest(x, all[0]) {
		return all
	}
	return slices.Concat(all[at:at+1], all[:at], all[at+1:])
}

func isCorrection(r wire.Remedy) bool { return r.Verb == wire.EffectSubmit && r.Replace }

// repeatsRefusedRequest reports whether r sends a request again unchanged, although the service's final
// answer to it was no. That helps only after a change at the service, so a correction comes first.
func repeatsRefusedRequest(x *wire.Effect, r wire.Remedy) bool {
	if r.Verb != wire.EffectRetry || r.Version != 0 || x.ByCaller {
		return false
	}
	isDeclined := x.Verdict.Attention == wire.AttentionCause(wire.NotDoneFailed)
	isRejected := x.Verdict.Attention == wire.AttentionRejected && x.Reason == events.ReasonClassified
	return isDeclined || isRejected
}

func repeatsPlainRetry(v *wire.StepVerdict, r wire.Remedy) bool {
	changesAttempt := r.Version != 0 || slices.Contains(r.After, wire.AfterTask)
	return r.Verb == wire.EffectRetry && r.Replace && !changesAttempt && v.Remedy(wire.EffectRetry, false) != nil
}

// isCorrectedTooLate reports whether the step of x was performed, although its producer has tried to correct it.
func isCorrectedTooLate(x *wire.Effect) bool {
	return x.Fate == wire.FateDone && x.Verdict != nil && x.Verdict.Superseded != nil
}

// PrintRemedies prints who can do what next about x.
func (e *Env) PrintRemedies(x *wire.Effect) {
	e.NoteEach("  → %s", e.describeRemedies(x))
}

func (e *Env) describeRemedies(x *wire.Effect) (lines []string) {
	if lost := words.LostCorrection(x.Verdict); lost != "" {
		lines = append(lines, lost)
		if x.Operation != "" { // a collected effect cannot be corrected
			lines = append(lines, "if they show another amount than the ledger's, record it, and then dismiss the item: "+
				e.Suggest(hint.New("correct", "%s --cost UNIT=N --source TEXT --reference TEXT", x.Verdict.Latest)))
		}
		lines = append(lines, "only if they show the old request's values, confirm the right values with its producer, "+words.LateCorrection)
	} else if isCorrectedTooLate(x) && x.Verdict.Remedy(wire.EffectDismiss, false) != nil {
		lines = append(lines, "the old request was paid or performed with its old values; confirm the right values with its producer, "+words.LateCorrection)
	}
	if x.Verdict != nil && x.Verdict.Instead != "" {
		lines = append(lines, x.Verdict.Instead)
	}
	reasons, waits := words.DescribeQueries(QueryOutlooks([]wire.Effect{*x}))
	lines = slices.Concat(lines, reasons, waits)
	for _, r := range Remedies(x) {
		lines = append(lines, e.DescribeRemedy(x, r))
		for _, risk := range r.Risks {
			if warning := "warning: " + words.Risk(risk); !slices.Contains(lines, warning) {
				lines = append(lines, warning)
			}
		}
	}
	return lines
}

// DescribeRemedy describes a remedy for x, with a command that names x or its step.
func (e *Env) DescribeRemedy(x *wire.Effect, r wire.Remedy) string {
	return e.describeRemedy(x, r, cmp.Or(r.EffectID, x.EffectID), FormatStepFlags(string(x.RunID), display.OriginalCausalID(x)))
}

// DescribeListedRemedy is like [Env.DescribeRemedy], but with placeholders, so that many steps can share it.
func (e *Env) DescribeListedRemedy(x *wire.Effect, r wire.Remedy) string {
	if r.ReleaseKey && r.EffectID != "" { // that attempt is not the listed one
		return e.DescribeRemedy(x, r)
	}
	return e.describeRemedy(x, r, "EFFECT", "--run-id RUN --step STEP")
}

func (e *Env) describeRemedy(x *wire.Effect, r wire.Remedy, effect events.EffectID, step string) string {
	if r.Verb == wire.EffectSubmit {
		return words.Remedy(r, step)
	}
	text := words.RemedySentence(r)
	if x.ByCaller {
		text = strings.Replace(text, words.RemedyPurpose(r), words.CallRemedyPurpose(r), 1)
	}
	if repeatsRefusedRequest(x, r) {
		text = "if the cause is fixed at the service, " + text
	}
	if c := words.SuggestRemedy(r, effect); c.Name != "" {
		text += ": " + e.Suggest(c)
	}
	return text
}

// CanReconcile reports whether the verdict of at least one of the effects offers a reconciliation method
// that can help now.
func CanReconcile(m events.Method, effects []wire.Effect) bool {
	return slices.ContainsFunc(effects, func(x wire.Effect) bool {
		return slices.ContainsFunc(Remedies(&x), func(r wire.Remedy) bool { return r.Method == m && len(r.After) == 0 })
	})
}

// QueryOutlooks returns the outlook of each unknown effect that has one.
func QueryOutlooks(effects []wire.Effect) (all []wire.QueryOutlook) {
	for i := range effects {
		if v := effects[i].Verdict; v != nil && v.Query != nil && v.Latest == effects[i].EffectID {
			all = append(all, *v.Query)
		}
	}
	return all
}

// AwaitsNode reports whether no query can prove the absence of x until the node that sent it has restarted, which
// may never happen.
func AwaitsNode(x wire.Effect) bool {
	return x.Verdict != nil && x.Verdict.Query != nil && x.Verdict.Query.Node != ""
}

// PrintUnknownListingHint prints the hint for a listing that contains the given unknown effects.
func (e *Env) PrintUnknownListingHint(effects ...wire.Effect) {
	if e.JSON {
		return
	}
	text := "effects in the unknown state may have happened, so do not submit them as new requests; "
	settle := e.Suggest(hint.New("settle", "EFFECT --outcome OUTCOME --source TEXT --reference TEXT"))
	switch _, wait := words.DescribeQueries(QueryOutlooks(effects)); {
	case !slices.ContainsFunc(effects, func(x wire.Effect) bool { return !x.IsBeingQueried() }) && len(wait) > 0:
		text += "the node is still asking; " + strings.Join(wait, "; ")
	case CanReconcile(events.MethodQuery, effects):
		text += "an operator can query the services: " + e.Suggest(hint.New("reconcile", "--all"))
	case len(wait) > 0:
		text += strings.Join(wait, "; ")
		if slices.ContainsFunc(effects, AwaitsNode) {
			text += "; to record a proven outcome, run: " + settle
		}
	default:
		text += "an operator can record the proven outcome: " + settle
	}
	if CanReconcile(events.MethodResubmitSameKey, effects) {
		text += "; or resend the requests with the same keys, if their contracts allow it: " +
			e.Suggest(hint.New("reconcile", "--all --method resubmit_same_key"))
	}
	e.Note("  → %s", text)
	if slices.ContainsFunc(effects, func(x wire.Effect) bool { return x.ByCaller }) {
		e.Note("  → %s", words.ConfirmCallEnded)
	}
}
