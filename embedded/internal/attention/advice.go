package attention

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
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

// Advise describes the recommended remedy of one step, with its risks. It returns "" if there is none.
func Advise(v *wire.StepVerdict) string {
	r := recommended(v)
	if r == nil {
		return ""
	}
	target := ""
	if r.Who != events.RoleProducer {
		target = string(cmp.Or(r.EffectID, v.Latest))
	}
	parts := []string{describeRemedy(*r, command(*r, target))}
	for _, risk := range r.Risks {
		parts = append(parts, words.Risk(risk))
	}
	return joinClauses(parts)
}

func describeRemedy(r wire.Remedy, command string) string {
	if r.Verb == wire.EffectSubmit {
		return words.Remedy(r, "")
	}
	text := words.RemedySentence(r)
	if command == "" {
		return text
	}
	return text + ": " + command
}

// command returns the command line of a remedy, with the selection last. It returns "" if there is none.
func command(r wire.Remedy, target string) string {
	line := words.RemedyCommand(r, "")
	if line == "" || r.Verb == wire.LedgerResume {
		return line
	}
	return strings.Join(strings.Fields(line+" "+target), " ")
}

// A groupAdvice describes the remedies of a group's samples.
type groupAdvice struct {
	group   projector.ConcernGroup
	samples []sample
	// rejection explains a hold after a 401, and the command that follows its repair.
	rejection string
}

func (a groupAdvice) flags() string {
	return fmt.Sprintf("--operation %s --cause %s", a.group.Operation, a.group.Cause)
}

// command returns the command line with which a remedy of x applies to the group.
func (a groupAdvice) command(x sample, r wire.Remedy) string {
	isAdmitted := x.effect != nil && x.effect.State == wire.StateAdmitted
	switch {
	case r.Who == events.RoleProducer:
		return command(r, "")
	case r.Verb == wire.PermitApprove:
		return "effectd pending"
	case r.Verb != wire.EffectRetry:
		return command(r, "EFFECT")
	case isAdmitted && !r.Replace: // a backlog with old secrets has several causes
		return command(r, "--operation "+string(a.group.Operation))
	}
	return command(r, a.flags())
}

// isRunnable reports whether an operator can run the remedy for a whole group without further arguments, once
// the group's own cause is fixed. After a gap, each step first needs a check at the service.
func (a groupAdvice) isRunnable(r *wire.Remedy) bool {
	if r == nil || slices.Contains(r.Risks, wire.RiskGap) {
		return false
	}
	for _, p := range r.After {
		isCredential := p == wire.AfterRepair && a.rejection != ""
		if p != wire.AfterRoom && !isCredential {
			return false
		}
	}
	return r.Verb == wire.EffectRetry || r.Verb == wire.LedgerResume
}

// runnableCommand returns the first recommended remedy that is runnable, or else the command that lists the group.
func (a groupAdvice) runnableCommand() string {
	for _, x := range a.samples {
		if r := recommended(x.StepVerdict); a.isRunnable(r) {
			return a.command(x, *r)
		}
	}
	return fmt.Sprintf("effectd list --attention --cause %s --operation %s", a.group.Cause, a.group.Operation)
}

// maxRecommendations limits the length of a message. The list has the remedies of each step.
const maxRecommendations = 3

// describeRecommended returns a clause for each different recommendation, and for each risk of one.
func (a groupAdvice) describeRecommended() []string {
	var remedies, risks tally
	for _, x := range a.samples {
		r := recommended(x.StepVerdict)
		if r == nil {
			continue
		}
		remedies.add(a.describe(x, *r))
		for _, risk := range r.Risks {
			risks.add(words.Risk(risk))
		}
	}
	lead := ""
	if a.group.Count > 1 {
		lead = "for such a step, "
	}
	all := remedies.clauses(len(a.samples), lead)
	return append(all[:min(len(all), maxRecommendations)], risks.clauses(len(a.samples), "")...)
}

// lookUpEach is about a whole group, whereas the other remedies are about one step.
const lookUpEach = "look each up at the service, and record the outcome with effectd settle"

// describe describes the recommended remedy of x, and names an operator's alternatives to it.
func (a groupAdvice) describe(x sample, r wire.Remedy) string {
	switch {
	case a.rejection != "" && slices.Contains(r.After, wire.AfterRepair):
		return a.rejection
	case r.Verb == wire.EffectSettle && x.isCall():
		return lookUpEach + "; " + words.ConfirmCallEnded
	case r.Verb == wire.EffectSettle: // the ledger cannot ask the service
		return lookUpEach
	}
	purpose := words.RemedyPurpose
	if x.isCall() {
		purpose = words.CallRemedyPurpose
	}
	text, named := strings.Replace(describeRemedy(r, a.command(x, r)), words.RemedyPurpose(r), purpose(r), 1), []wire.Verb{r.Verb}
	for _, other := range x.Remedies {
		if other.Who != events.RoleOperator || isClosing(other) || slices.Contains(named, other.Verb) || len(other.After) > 0 {
			continue
		}
		text, named = text+", or "+purpose(other)+": "+a.command(x, other), append(named, other.Verb)
	}
	return text
}

// describeClosings describes the ways to give up work that has ended.
func (a groupAdvice) describeClosings() (all []string) {
	if !a.offers(wire.EffectDismiss) {
		return nil
	}
	all = append(all, "to only silence this, run effectd dismiss "+a.flags()+" --reason TEXT")
	if a.offers(wire.PermitRevoke) {
		all = append(all, "work that was done by hand must be closed permanently, with effectd revoke EFFECT")
	}
	return all
}

func (a groupAdvice) offers(verb wire.Verb) bool {
	return slices.ContainsFunc(a.samples, func(x sample) bool { return x.Remedy(verb, false) != nil })
}

// A tally counts clauses, in the order of their first appearance.
type tally struct {
	texts  []string
	counts []int
}

func (t *tally) add(text string) {
	if i := slices.Index(t.texts, text); i >= 0 {
		t.counts[i]++
		return
	}
	t.texts, t.counts = append(t.texts, text), append(t.counts, 1)
}

// clauses puts `lead` before the clauses that all samples have, and qualifies the others.
func (t *tally) clauses(samples int, lead string) (all []string) {
	for i, text := range t.texts {
		switch {
		case t.counts[i] != samples:
			text = "for some, " + text
		case !strings.HasPrefix(text, lookUpEach):
			text = lead + text
		}
		all = append(all, text)
	}
	return all
}
