package words

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file puts a step's verdict into words. It never chooses a remedy.

var fates = map[wire.Fate]string{
	wire.FateDone:       "done",
	wire.FateAccepted:   "accepted by the service, and can still fail",
	wire.FateUnderway:   "underway",
	wire.FateUnknown:    "may have happened, or partly happened",
	wire.FateNotDone:    "not done",
	wire.FateSuperseded: "not done, and stopped by a correction that has not been applied",
	wire.FateUndone:     "undone",
	wire.FateStopped:    "not done through the ledger, and decided against",
}

// Fate describes the step of x as a whole, and names its latest attempt if that is another one. It returns ""
// if the node is too old to report a fate.
func Fate(x *wire.Effect) string {
	text, v := cmp.Or(fates[x.Fate], string(x.Fate)), x.Verdict
	if v == nil {
		return text
	}
	if LostCorrection(v) != "" {
		text += ", but a gap in the history may hide that its correction was applied"
	} else if v.Superseded != nil && x.Fate != wire.FateSuperseded {
		text += ", but its correction came too late"
	}
	switch {
	case v.Latest != x.EffectID:
		text += fmt.Sprintf("; the latest attempt is number %d, effect %s", v.Attempts, v.Latest)
	case v.Attempts > 1:
		text += fmt.Sprintf("; this is the latest of %d attempts", v.Attempts)
	}
	return text
}

// LateCorrection tells an operator what is left to do if a request was performed before its correction came.
const LateCorrection = "pay or recover any difference separately (with a refund, or under another operation or business key), " +
	"and then dismiss the item"

// LostCorrection returns the advice that replaces [LateCorrection] if a gap in the history may hold the
// correction, and otherwise "". v may be nil.
func LostCorrection(v *wire.StepVerdict) string {
	if r := v.Remedy(wire.EffectDismiss, false); r == nil || !slices.Contains(r.Risks, wire.RiskGap) {
		return ""
	}
	return "the step is older than a gap in the ledger's history, so a lost correction may have been paid or performed; " +
		"first check the values in the service's records"
}

// SupersededAmounts formats the costs of a request and of a correction that has not been applied.
func SupersededAmounts(requested, corrected string) string {
	return "requested " + requested + ", correction asks for " + corrected
}

var risks = map[wire.Risk]string{
	wire.RiskFinalAnswer:   "the producer may have been given a final answer, and done the work in another way",
	wire.RiskNoBusinessKey: "without a business key, " + KeylessWarning,
	wire.RiskGap: "the step is older than a gap in the ledger's history, which may hold a correction, a revocation or a payment " +
		"under another name; check the service's records first",
	wire.RiskTokenRemoved: "the node stopped retrying, because the token with which the step was requested has been removed; " +
		"check that the request is genuine; the node will not retry an operator's attempt either",
	wire.RiskAcknowledged: "an operator acknowledged it while it was unknown, and may have done the work in another way; effectd get shows the reason",
	wire.RiskOverwrite:    "the request is an unconditional write, which may overwrite a newer one",
	wire.RiskReliedOn: "an effect that relies on the step has been sent, and may have been a refund or a payment in another way; " +
		"check first that the action is still owed",
	wire.RiskNewApproval: "the new attempt needs new approvals",
	wire.RiskOlderVersion: "the new attempt keeps its version of the operation, although a newer one exists; the producer can move " +
		"the step by submitting its request with --replace and that --version",
}

// Risk describes a risk in a sentence that starts in lower case.
func Risk(r wire.Risk) string { return cmp.Or(risks[r], string(r)) }

var prerequisites = map[wire.Prerequisite]string{
	wire.AfterResume:     "the pause is lifted",
	wire.AfterPolicy:     "the policy allows it again",
	wire.AfterRoom:       "the task's budgets and limits have room (effectd task amend)",
	wire.AfterTask:       "the producer holds another open task",
	wire.AfterAllow:      "the owner has allowed the operation after the gap (effectd ledger confirm-place --allow)",
	wire.AfterRepair:     "the cause of the failures is fixed",
	wire.AfterProof:      "the service's records show that nothing was done or charged, or that the action came back",
	wire.AfterWait:       "the answer may have changed",
	wire.AfterCorrection: "the payload has been corrected",
}

// Prerequisites returns a clause such as "once the policy allows it again", or "" if r needs nothing.
func Prerequisites(r wire.Remedy) string {
	var all []string
	for _, p := range r.After {
		text := cmp.Or(prerequisites[p], string(p))
		if p == wire.AfterTask && r.Who == events.RoleProducer {
			text = "the request names another open task"
		}
		if p == wire.AfterResume && r.Pause != nil {
			text += " (" + ResumeCommand(*r.Pause) + ")"
		}
		all = append(all, text)
	}
	if len(all) == 0 {
		return ""
	}
	return "once " + strings.Join(all, " and ")
}

// RemedyPurpose describes what a remedy achieves, in a phrase that can follow "an operator can".
func RemedyPurpose(r wire.Remedy) string {
	switch {
	case r.Reopens:
		return "let its producer replace it"
	case r.Verb == wire.EffectRetry && r.Version != 0:
		return "request it again under version " + strconv.FormatInt(r.Version, 10)
	case r.Verb == wire.EffectRetry && r.Replace:
		return "request it again"
	case r.Verb == wire.EffectSubmit && r.Replace:
		return "replace it"
	case r.Verb == wire.EffectSubmit && r.Retry:
		return "retry it"
	case r.Verb == wire.LedgerResume && slices.Contains(r.After, wire.AfterRepair):
		return "end the hold (" + ResumeRisk + ")"
	case r.ReleaseKey && r.EffectID != "":
		return "record that an earlier attempt did nothing or was undone, so that the work can be done again"
	case r.ReleaseKey:
		return "record that it was returned, undone or never performed, so that it can be done again"
	case r.Method == events.MethodResubmitSameKey:
		return "resend the request with the same key"
	}
	return cmp.Or(purposes[r.Verb], "use "+string(r.Verb))
}

var purposes = map[wire.Verb]string{
	wire.EffectRetry:       "send it",
	wire.EffectSubmit:      "submit the same request",
	wire.EffectBegin:       "call the function again with the same key",
	wire.EffectReconcile:   "query the service",
	wire.EffectSettle:      "record the proven outcome",
	wire.EffectAcknowledge: "accept it as it stands",
	wire.EffectCorrect:     "correct its cost",
	wire.EffectDismiss:     "silence the item, which changes nothing else",
	wire.PermitRevoke:      "close it permanently, for example after it was done by hand",
	wire.PermitApprove:     "decide it",
	wire.LedgerResume:      "let it be sent",
}

// SuggestRemedy returns the command of a remedy, or the zero value if it has none. The effect may be empty.
// Words in capitals are placeholders.
func SuggestRemedy(r wire.Remedy, effect events.EffectID) hint.Command {
	if r.Verb == wire.LedgerResume && r.Pause != nil {
		return suggestResume(*r.Pause)
	}
	command, isKnown := commands[r.Verb]
	if !isKnown {
		return hint.Command{}
	}
	c := hint.Command{Name: command.name}
	if effect != "" {
		c = c.With("%s", effect)
	}
	switch {
	case r.Retry:
		c = c.With("--retry")
	case r.Replace:
		c = c.With("--replace")
	case r.ReleaseKey && slices.Contains(r.After, wire.AfterProof):
		c = c.With("--cost UNIT=0 --release-key")
	case r.ReleaseKey:
		c = c.With("--release-key")
	case r.Verb == wire.EffectCorrect, r.NeedsCost:
		c = c.With("--cost UNIT=N")
	case r.Method == events.MethodResubmitSameKey:
		c = c.With("--method %s", r.Method)
	}
	if r.JobFinished {
		c = c.With("--job-finished")
	}
	if r.Verb == wire.EffectRetry && slices.Contains(r.After, wire.AfterTask) {
		c = c.With("--to-task TASK")
	}
	return c.With(command.required)
}

// RemedyCommand returns [SuggestRemedy] as a command line, or "". `target` selects the work, already
// quoted: an effect ID or flags for an operator, and the flags that name the step for a producer.
func RemedyCommand(r wire.Remedy, target string) string {
	c := SuggestRemedy(r, "")
	if c.Name == "" || target == "" || r.Verb == wire.LedgerResume {
		return c.String()
	}
	name := hint.Command{Name: c.Name}.String()
	return name + " " + target + strings.TrimPrefix(c.String(), name)
}

var commands = map[wire.Verb]struct{ name, required string }{
	wire.EffectRetry:       {"retry", ""},
	wire.EffectSubmit:      {"submit", ""},
	wire.EffectReconcile:   {"reconcile", ""},
	wire.EffectSettle:      {"settle", "--outcome OUTCOME --source TEXT --reference TEXT"},
	wire.EffectAcknowledge: {"acknowledge", "--reason TEXT"},
	wire.EffectCorrect:     {"correct", "--source TEXT --reference TEXT"},
	wire.EffectDismiss:     {"dismiss", "--reason TEXT"},
	wire.PermitRevoke:      {"revoke", ""},
	wire.PermitApprove:     {"approve", ""},
}

var roles = map[events.Role]string{events.RoleOperator: "an operator", events.RoleProducer: "its producer", events.RoleApprover: "an approver"}

// RemedySentence describes who can do what, in a sentence that starts in lower case.
func RemedySentence(r wire.Remedy) string {
	text := cmp.Or(roles[r.Who], string(r.Who)) + " can " + RemedyPurpose(r)
	if first := Prerequisites(r); first != "" {
		text = first + ", " + text
	}
	return text
}

// Remedy is [RemedySentence], followed by the command. `target` is as in [RemedyCommand]. For a submission,
// it names only the flags, because the rest of the command is the producer's own request.
func Remedy(r wire.Remedy, target string) string {
	text := RemedySentence(r)
	if r.Verb == wire.EffectSubmit {
		return strings.TrimSpace(text + describeResubmission(r, target))
	}
	if command := RemedyCommand(r, target); command != "" {
		text += ": " + command
	}
	return text
}

// describeResubmission ends with `step`, so that no punctuation follows a name.
func describeResubmission(r wire.Remedy, step string) string {
	switch {
	case r.Retry:
		return ": submit the request again with --retry " + step
	case r.Replace:
		return ": submit the request again with --replace " + step
	case step != "":
		return " with " + step
	}
	return ""
}
