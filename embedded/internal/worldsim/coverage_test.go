package worldsim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A situation is something that a sample of runs must contain for its success to mean anything.
type situation string

// situations lists the situations that must occur, in the order in which they were declared.
var situations []situation

func expect(s situation) situation {
	situations = append(situations, s)
	return s
}

var (
	keyReplayed             = expect("the service recognized a repeated key")
	chargedDespiteError     = expect("the service charged despite an error")
	jobFailedLate           = expect("an accepted job failed")
	webhookRedelivered      = expect("a webhook had to be delivered again")
	duplicateApproved       = expect("an approved duplicate was charged")
	softLimitLifted         = expect("money left above a soft limit")
	tokenUsed               = expect("a request carried a bearer token")
	logUpgraded             = expect("a ledger was created in an earlier log format")
	keyReleased             = expect("a correction released a business key")
	resubmissionCharged     = expect("a resubmission was the first request to arrive")
	stepChargedTwice        = expect("the service charged two attempts of one step")
	evidenceAfterShredding  = expect("evidence arrived for a shredded payload")
	evidenceAfterCollection = expect("evidence arrived for a collected effect")
	differenceAlarmed       = expect("an alarm showed a difference between the world and the books")

	refundLeft          = expect("a refund left")
	unpaidRefundRefused = expect("a refund of something other than a successful payment was refused")
	largeRefundRefused  = expect("a refund above its payment was refused")
	lateRefundRefused   = expect("a refund of a contradicted or corrected payment was refused")
	refundRetryRefused  = expect("a retry was refused because the refund's payment had changed")
	refundStopped       = expect("an unsent refund ended because its payment had changed")

	sentAfterBacklog  = expect("a payment left after more than five minutes behind a rate")
	sentAfterDowntime = expect("a payment left after more than five minutes of an outage")
	badGateway        = expect("a load balancer answered for the service")
	approvalExpired   = expect("an attempt expired while it waited for approval")
	permitExpired     = expect("an admitted payment outlived the permit_ttl that its owner chose")
	taskExpired       = expect("an admitted payment outlived its task")
	returnRepaid      = expect("a returned payment was made again on the ledger's advice")

	returnReportedLate  = expect("a return was reported after an operator had released its key")
	repaymentStopped    = expect("the advice for a returned payment was stop, because it had been replaced")
	twinRefused         = expect("a request was refused while an equal one waited for approval")
	backlogSlowed       = expect("a payment left at a newer version's lower rate")
	gatewayProbed       = expect("a hold delayed its probes while a load balancer answered")
	holdResumed         = expect("an operator ended a hold")
	collectedStepListed = expect("a collected step was listed as not done")
	retryDropped        = expect("a step was dropped because nobody retried it")
)

func logged(t events.Type) situation { return situation("the log has the event " + string(t)) }

func advised(advice wire.Advice) situation { return situation("a producer was advised " + advice) }

func listedAs(reason events.Reason) situation {
	return situation("a step was listed as not done: " + reason)
}

func refusedWith(verb wire.Verb, code wire.Code) situation {
	return situation(string(verb) + " was refused with " + string(code))
}

// expectedSituations returns the declared situations, every type of event, every advice that the
// ledger gives, and the refusals that show a control at work.
func expectedSituations() []situation {
	all := slices.Clone(situations)
	for _, data := range events.Types() {
		all = append(all, logged(data.Type()))
	}
	for _, a := range wire.AllAdvice() {
		if a != wire.AdviceCheckFirst { // never given for an effect that has a cost
			all = append(all, advised(a))
		}
	}
	return append(all,
		listedAs(events.ReasonExpired),
		listedAs(events.ReasonClassified),
		listedAs(wire.NotDoneFailed),
		listedAs(wire.NotDoneKeyReleased),
		refusedWith(wire.EffectSubmit, wire.DuplicateEffect),
		refusedWith(wire.EffectSubmit, wire.LimitExceeded),
		refusedWith(wire.EffectSubmit, wire.BudgetExceeded),
		refusedWith(wire.EffectSubmit, wire.Paused),
		refusedWith(wire.EffectAdmit, wire.EffectContextMismatch),
		refusedWith(wire.PermitApprove, wire.ApprovalInvalid),
		refusedWith(wire.EffectReconcile, wire.DuplicateEffect),
		refusedWith(wire.EffectReconcile, wire.PolicyDenied),
		refusedWith(wire.EffectReconcile, wire.ConditionUnmet),
	)
}

func (w *world) count(s situation) { w.counts[s]++ }

func (w *world) countIf(occurred bool, s situation) {
	if occurred {
		w.count(s)
	}
}

// commandTypes returns the names of the types that implement aggregate.Command. It reads the
// source, so that a new command cannot be forgotten.
func commandTypes(t *testing.T) (names []string) {
	t.Helper()
	for _, path := range must(filepath.Glob("../../../aggregate/*.go")) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, decl := range must(parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)).Decls {
			f, ok := decl.(*ast.FuncDecl)
			if ok && f.Recv != nil && f.Name.Name == "decide" && f.Type.Params.NumFields() == 1 {
				names = append(names, strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*"))
			}
		}
	}
	if len(names) == 0 {
		t.Fatal("found no command in the source of package aggregate, want every type with a decide method")
	}
	return names
}
