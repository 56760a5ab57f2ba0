package attention

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

const (
	causeSuperseded     = wire.AttentionCause(events.ReasonSuperseded)
	causeHistoryMissing = wire.AttentionCause(events.ReasonHistoryMissing)
	causeKeyReleased    = wire.AttentionCause(wire.NotDoneKeyReleased)
)

// A sample is one effect of a group, with the verdict on its step.
type sample struct {
	*wire.StepVerdict
	id     events.EffectID
	effect *aggregate.Effect // nil if it has been collected
}

func (b *builder) review(g projector.ConcernGroup) (all []sample) {
	for _, id := range g.Samples {
		e, known := b.state.Effect(id), aggregate.Conditions{}
		if wait, isAdmitted := g.Waits[id]; isAdmitted {
			known = aggregate.Conditions{Wait: &wait, Credential: b.credential(e)}
		}
		if v := b.state.Verdict(id, known, b.Now); v != nil {
			all = append(all, sample{v, id, e})
		}
	}
	return all
}

// credential returns the fingerprint of the secrets with which an admitted effect would be sent, or "".
func (b *builder) credential(e *aggregate.Effect) events.Digest {
	o := b.state.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	if b.Fingerprint == nil || o == nil {
		return ""
	}
	return b.Fingerprint(o.Contract)
}

func (b *builder) newAdvice(g projector.ConcernGroup) groupAdvice {
	return groupAdvice{group: g, samples: b.review(g), isRejected: b.state.RejectedCredential(g.Operation) != "",
		resubmission: func() *Resubmission { return b.findResubmission(scope{g.Tenant, g.Operation}) }}
}

func (b *builder) describeEffects(advice groupAdvice) Item {
	g, samples := advice.group, advice.samples
	advice.room = b.adviseOnRoom(advice)
	runnable, list := advice.runnableCommand(), listing(g.Cause, g.Operation, advice.absent)
	item := Item{Tenant: g.Tenant, IsDropped: g.Dropped == g.Count, IsRunnable: runnable != "", Samples: g.Samples, risks: advice.describeRisks(),
		resources: b.nameResources(g)}
	item.AttentionItem = wire.AttentionItem{Cause: g.Cause, Operation: g.Operation, Absent: advice.absent, Count: g.Count, Amounts: g.Amounts, Since: g.Since,
		Remedy:  cmp.Or(runnable, list.Command),
		Summary: words.Count(int(g.Count), "effect", "effects") + " " + describeCause(g),
		Details: slices.Concat([]string{b.nameOrigin(g), item.resources}, b.describeDetails(advice), []string{describeGap(advice), b.describeExpiry(g)}),
		Choices: slices.Concat(b.adviseOnQueries(advice), adviseOnCorrections(g, samples), b.adviseOnPace(g), b.adviseOnDelays(g, samples),
			b.adviseOnReturns(advice), advice.adviseOnStall(), advice.adviseOnRefusedRequests(), advice.adviseOnOtherStep(), b.adviseOnGap(advice), advice.room,
			b.addMatch(advice, b.addResubmission(advice, advice.continuations())), advice.closings(), []choice{list})}
	if g.Uncosted == 0 {
		item.Corrected = g.Corrected
	}
	b.addCertificate(&item, samples)
	return item
}

func dropEmpty(parts []string) []string {
	return slices.DeleteFunc(parts, func(part string) bool { return part == "" })
}

func joinClauses(parts []string) string { return strings.Join(dropEmpty(parts), "; ") }

// describeDetails returns what else the ledger knows about a group's cause. A detail can be empty.
func (b *builder) describeDetails(a groupAdvice) []string {
	g := a.group
	if a.recommends(a.awaitsCredential) {
		return []string{"the service responded with 401 to the credential in " + strings.Join(b.state.Operation(g.Operation, 0).Contract.SentSecrets(), ", ")}
	}
	if g.Absent {
		return []string{b.explainAbsent(a)}
	}
	if a.recommends(isAcknowledged) {
		return []string{"this includes work that an operator acknowledged while it was unknown, and may have done in another way"}
	}
	switch g.Cause {
	case causeSuperseded:
		return b.describeOldRequests(g, a.samples)
	case wire.AttentionUnknown:
		return slices.Concat(describeLastQueries(a.samples), describeDeferred(a.samples), b.describeRunningCalls(a.samples))
	case wire.AttentionContradicted:
		return []string{a.describeIf(b.hasUnappliedReturn, "the service seems to have reported a return, which has freed nothing")}
	case causeKeyReleased:
		return []string{a.describeIf(sample.isReturned, "the service has reported the return"), "the node makes no further attempt by itself"}
	case wire.AttentionCharged:
		if slices.ContainsFunc(a.samples, func(x sample) bool { return x.effect == nil }) {
			return []string{"the amount omits collected effects, whose history has their charges"}
		}
	case wire.AttentionRejected:
		return describeAbsences(a.samples)
	case wire.AttentionExpiring:
		return []string{describePace(g)}
	case wire.AttentionCause(wire.HeldByPause):
		return []string{"the ledger paused the operation after unknown outcomes (pause_after_unknown); find their cause"}
	case causeFailing:
		return []string{words.DuringHold}
	case wire.AttentionRetrying:
		return []string{b.describeLatestFailure(g)}
	case wire.AttentionCause(wire.HeldByCredential):
		return []string{b.nameSecrets(a.samples)}
	}
	return nil
}

const checkAfterGap = "check what the service did during the log's gap before anything is requested again"

// describeGap states the only risk that cannot wait for a prompt, because a producer can take it too.
func describeGap(a groupAdvice) string {
	if a.group.Cause == causeHistoryMissing || a.recommends(func(r wire.Remedy) bool { return slices.Contains(r.Risks, wire.RiskGap) }) {
		return checkAfterGap
	}
	return ""
}

// adviseOnGap points to the way past a gap for the steps that have no remedy, such as those with a listed key.
func (b *builder) adviseOnGap(a groupAdvice) []choice {
	isStuck := func(x sample) bool {
		hasKey := x.effect != nil && !x.isCall() && x.effect.BusinessKey() != ""
		isDoubtedReturn := a.group.Cause == causeKeyReleased && x.Fate == wire.FateUnknown && hasKey
		isDueToGap := a.group.Cause == causeHistoryMissing || isDoubtedReturn
		return isDueToGap && recommended(x.StepVerdict) == nil
	}
	if b.state.Head().Gap == nil || !slices.ContainsFunc(a.samples, isStuck) {
		return nil
	}
	return []choice{suggest("only if the service's records show that the work is not done, see how to request it again", hint.New("get", "EFFECT"))}
}

// describePace names the shared pace for which the samples wait, or returns "".
func describePace(g projector.ConcernGroup) string {
	for _, id := range g.Samples {
		if by := g.Waits[id].HeldBy; by == wire.HeldByRate || by == wire.HeldByConcurrency {
			return "the operation's " + string(by) + " limits the pace"
		}
	}
	return ""
}

func (b *builder) adviseOnPace(g projector.ConcernGroup) []choice {
	if g.Cause != wire.AttentionExpiring || b.Concurrency == nil || describePace(g) == "" {
		return nil
	}
	return b.Concurrency(b.state, g.Operation, b.findFile(g.Operation), b.Now)
}

// adviseOnDelays offers to end the delays of calls, unless that would also end a hold.
func (b *builder) adviseOnDelays(g projector.ConcernGroup, samples []sample) []choice {
	if g.Cause != wire.AttentionRetrying || !slices.ContainsFunc(samples, sample.isCall) || b.state.HoldOf(g.Operation).InForce() {
		return nil
	}
	return []choice{suggest("once the service works, end the delays, so that the next calls run",
		hint.New("resume", "--operation %s", g.Operation))}
}

// findFile returns the node's file with an operation's newest version, or "". A file can have any name.
func (b *builder) findFile(name events.OperationName) string {
	o := b.state.Operation(name, 0)
	if o == nil || b.OperationFiles == nil {
		return ""
	}
	files, _, _ := b.OperationFiles() // the advice is also useful without the file
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil && string(text) == o.Contract.Text {
			return "operations/" + filepath.Base(file)
		}
	}
	return ""
}

func (x sample) isCall() bool { return x.effect != nil && x.effect.IsCall() }

func (x sample) mayHaveLostCorrection() bool { return words.LostCorrection(x.StepVerdict) != "" }

// maxRunningCalls limits the length of a message. The list has the process of each call.
const maxRunningCalls = 3

// describeRunningCalls names the stated processes of the samples that have not reported their end.
func (b *builder) describeRunningCalls(samples []sample) (all []string) {
	for _, x := range samples {
		if !x.isCall() {
			continue
		}
		if running := b.state.View(x.effect, b.Now).DescribeRunning(); running != "" {
			all = append(all, "call "+string(x.id)+" "+running)
		}
	}
	if len(all) > maxRunningCalls {
		all = append(all[:maxRunningCalls], "so may others, which the list shows")
	}
	if len(all) > 0 {
		all = append(all, words.ConfirmEnded)
	}
	return all
}

func (b *builder) describeExpiry(g projector.ConcernGroup) string {
	if g.ExpiresAt == 0 {
		return ""
	}
	return "the first expires at " + formatTime(b.state.Head().Clock.WallTime(g.ExpiresAt))
}

// The results of a request that a correction has stopped.
const (
	wasPerformed = "was already paid or performed"
	wasAccepted  = "was already accepted by the service"
	mayBeDone    = "may have been paid or performed"
	mayBeLost    = "or a correction that was lost in the log's gap was paid or performed"
	wasTakenBack = "was taken back or returned"
	wasNotDone   = "was not paid or performed"
)

// describeOldRequests tells which of the superseded requests were performed before their corrections came.
func (b *builder) describeOldRequests(g projector.ConcernGroup, samples []sample) (all []string) {
	counts := map[string]int64{mayBeDone: g.Count - int64(len(samples))} // nothing is known about the others
	for _, x := range samples {
		counts[b.describeOldRequest(x)]++
	}
	for _, text := range []string{wasPerformed, mayBeLost, wasAccepted, mayBeDone, wasTakenBack, wasNotDone} {
		if counts[text] == g.Count {
			return []string{"the old request " + text}
		}
		if counts[text] > 0 {
			all = append(all, fmt.Sprintf("the old request %s for %d of them", text, counts[text]))
		}
	}
	return all
}

// adviseOnCorrections begins with the producer, because a correction can itself be out of date.
func adviseOnCorrections(g projector.ConcernGroup, samples []sample) []choice {
	if g.Cause != causeSuperseded {
		return nil
	}
	confirm := choice{Text: inflect(g.Count, "first confirm the right amount with its producer")}
	if slices.ContainsFunc(samples, sample.mayHaveLostCorrection) {
		return []choice{{Text: "first check the amount in the service's records, because a lost correction may have been paid"},
			{Text: "only if they show the old amount, confirm the right one with the producer, and pay or recover any difference separately"},
			suggest("then see what is left to do", hint.New("get", "EFFECT"))}
	}
	paid := slices.DeleteFunc(slices.Clone(samples), func(x sample) bool { return x.Fate != wire.FateDone })
	switch int64(len(paid)) {
	case 0:
		return []choice{confirm}
	case g.Count:
		return []choice{confirm, {Text: "then pay or recover any difference separately (a refund, or another operation or business key)"}}
	}
	return []choice{confirm, {Text: "where the old amount was paid, pay or recover any difference separately"}}
}

func (b *builder) describeOldRequest(x sample) string {
	switch {
	case x.mayHaveLostCorrection():
		return mayBeLost
	case x.Fate == wire.FateDone:
		return wasPerformed
	case x.Fate == wire.FateAccepted:
		return wasAccepted
	case x.Fate != wire.FateSuperseded:
		return mayBeDone
	case b.isTakenBack(x):
		return wasTakenBack
	}
	return wasNotDone
}

func (b *builder) isTakenBack(x sample) bool {
	if x.effect != nil {
		return len(x.effect.Corrections) > 0 || x.isReturned()
	}
	concern := b.state.EndedConcern(x.id)
	if concern == nil {
		return false
	}
	c := b.state.Causal(concern.Step.Tenant, concern.Step.RunID, concern.Step.CausalID)
	return c != nil && c.Undone
}

// nameSecrets names the secrets with which the samples would be sent, if their contract shows them.
func (b *builder) nameSecrets(samples []sample) string {
	for _, x := range samples {
		if x.effect == nil {
			continue
		}
		o := b.state.Operation(x.effect.Operation(), x.effect.Prepared.Binding.OperationVersion)
		if o != nil && o.Contract.ShowsSecrets() && len(o.Contract.SentSecrets()) > 0 {
			return "check the secret " + strings.Join(o.Contract.SentSecrets(), " and ")
		}
	}
	return ""
}

// describeLatestFailure returns the HTTP status of the tenant's latest send if that send failed, and otherwise "".
func (b *builder) describeLatestFailure(g projector.ConcernGroup) string {
	failing, _ := b.state.Head().FailingIn(g.Tenant, g.Operation)
	switch {
	case failing.Status == http.StatusUnauthorized:
		return "the latest response was 401, so check the credential"
	case failing.Status >= http.StatusBadRequest:
		return fmt.Sprintf("the latest response was %d", failing.Status)
	}
	return ""
}
