package match

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A standing is the ledger's record of whether an action happened.
type standing uint8

const (
	notPerformed standing = iota // never sent, without effect, or declined at no cost
	inFlight
	unknown
	charged
	failedInFull // failed, and charged as much as a success
	reversed     // was or may have been performed, and is charged at most a fee
)

// An Entry is the part of an effect that a comparison needs.
type Entry struct {
	Review
	Key     string // the identifier to look for, or "" if the effect has none
	KeySent string // set only for an unknown effect
	Run     events.RunID
	Step    string
	// Amount is the current charge, or the maximum cost while there is no outcome.
	Amount int64
	At     events.Instant

	IsCall bool // its producer performs it

	running            string   // see [wire.Effect.DescribeRunning]
	alias              string   // the whole business key, of which Key is the variable part
	unescaped          string   // Key as a person writes it, or ""
	parts              []string // the values of Key, if they are searched separately
	returned           int64    // the part of the payment that the ledger records as returned
	returnedAt         events.Instant
	fee                int64   // Amount, if the effect is undone
	paid               []int64 // the costs that an undone effect has had
	setback            string  // describes the evidence against a success that waits for an operator
	requested          int64
	maxCost            string // in all units
	businessKey        string
	stepKey            events.IdempotencyKey
	mayBeAbsent        bool // was replaced, and either failed or was sent outside the period
	standing           standing
	isForeign          bool // costs money only in other currencies than the statement's
	lacksCurrentKey    bool
	wasSent, canBeSent bool                 // the second includes a retry
	isAlreadySent      bool                 // refused, because its key was sent during a gap
	isFromGap          bool                 // its service has listed its key, and its time is only the earliest possible
	rival              events.OperationName // another operation that has an effect with this key and amount
	restoredAt         events.Instant       // the last known restore before the send, or zero
}

// NewEntry summarizes an effect.
func NewEntry(x *wire.Effect, o *Options) *Entry {
	e := &Entry{Review: Review{x.EffectID, x.Position, x.UpdatedAt}, Run: x.RunID, Step: display.OriginalCausalID(x), At: SentAt(x),
		requested: x.MaxCost[o.Unit], standing: standingOf(x, o.Unit), Amount: x.Charged[o.Unit], isAlreadySent: x.AlreadySent}
	e.maxCost, e.businessKey = fmt.Sprint(x.MaxCost), x.BusinessKey
	e.restoredAt, e.isFromGap = o.lastRestore(e.At), x.FromGap != nil
	e.wasSent, e.canBeSent = x.SentAt != 0, x.LatestAttempt == "" && canBeSent(x)
	e.stepKey, e.IsCall, e.running = x.IdempotencyKey, x.ByCaller, x.DescribeRunning()
	if x.ReplacedBy != "" && e.standing == reversed {
		hasFailed := x.FinalOutcome() == events.OutcomeFailed || x.FinalOutcome() == events.OutcomeNoEffect
		isUnpaid := hasFailed && len(x.Contradicted) == 0 && !x.StepInDoubt
		e.mayBeAbsent = isUnpaid || !o.isInPeriod(e.At)
	}
	keySent := cmp.Or(x.KeySent, string(x.IdempotencyKey))
	if e.standing == unknown || e.standing == inFlight {
		e.Amount, e.KeySent = e.requested, keySent
	}
	if o.Unit != "" && e.requested == 0 && e.Amount == 0 {
		for unit, n := range x.MaxCost {
			if n > 0 && IsMoney(o.Units, unit) {
				e.isForeign = true
			}
		}
	}
	e.noteReturn(x, o.Unit)
	switch o.By {
	case ByKey:
		e.Key = keySent
	case ByStep:
		e.Key, e.unescaped = e.Step, unescapeStep(e.Step)
		if x.RunID == wire.CallerRun(x.Operation) { // the service has the key, which may differ from its step
			e.Key, e.unescaped = wire.KeyOfStep(x.CausalID), ""
		}
		if o.KeyColumns > 1 && strings.Count(e.Key, "/") >= o.KeyColumns-1 {
			e.parts = table.SplitKey(e.Key, o.KeyColumns)
		}
	case ByProviderRef:
		e.Key = x.ProviderRef
		if x.Completion != nil {
			e.Key, e.alias = cmp.Or(x.Completion.ProviderRef, x.ProviderRef), x.ProviderRef
		}
	case ByBusinessKey:
		key, fits := variablePart(x.BusinessKey, o.KeyTemplate)
		e.Key, e.alias, e.lacksCurrentKey = key, x.BusinessKey, !fits
		if fits {
			e.unescaped = unescapeBusinessKey(key, o.KeyTemplate)
		}
		if o.KeyColumns > 1 && fits {
			e.parts = spelling.ParseTemplate(o.KeyTemplate).Values(key)
		}
	}
	return e
}

func canBeSent(x *wire.Effect) bool {
	advice := display.UnderlyingAdvice(x)
	return advice == wire.AdviceWait || advice == wire.AdviceRepeat || advice == wire.AdviceRetry
}

// IsMoney reports whether a unit has a currency, or is named like one.
func IsMoney(units words.Units, unit events.Unit) bool {
	_, hasCurrency := units.Currency(unit)
	return hasCurrency || strings.HasSuffix(string(unit), "cents")
}

// SentAt returns the time of an effect's send, or the earliest possible time if the log has none.
func SentAt(x *wire.Effect) events.Instant {
	if x.FromGap != nil {
		return x.FromGap.Since
	}
	return cmp.Or(x.SentAt, admittedAt(x))
}

// admittedAt returns the time under which reports count an effect.
func admittedAt(x *wire.Effect) events.Instant {
	if x.Receipt != nil {
		return x.Receipt.CommittedAt
	}
	return x.CreatedAt
}

// variablePart removes a template's constant beginning and end from a business key, because the
// service receives INV-1 rather than invoice/inv-1. A key from another template stays whole.
func variablePart(key, template string) (part string, fits bool) {
	prefix, _, _ := strings.Cut(template, "${")
	suffix := template[strings.LastIndexByte(template, '}')+1:]
	part, hasPrefix := strings.CutPrefix(key, normalize(prefix))
	part, hasSuffix := strings.CutSuffix(part, normalize(suffix))
	if !hasPrefix || !hasSuffix || part == "" {
		return key, false
	}
	return part, true
}

func standingOf(x *wire.Effect, unit events.Unit) standing {
	switch x.State {
	case wire.StateUnknown:
		return unknown
	case wire.StateDispatched:
		return inFlight
	case wire.StateSettled:
		return settledStanding(x, unit)
	}
	return notPerformed
}

func settledStanding(x *wire.Effect, unit events.Unit) standing {
	outcome := x.Outcome
	if x.Completion != nil {
		outcome = x.Completion.Outcome
	}
	hasCost, isFree := x.HasCost(), words.IsFree(x.MaxCost)
	if x.MaxCost[unit] > 0 {
		hasCost = x.Charged[unit] > 0
	}
	isRevised := len(x.Contradicted)+len(x.Corrections) > 0
	hasHappened := outcome == events.OutcomeSucceeded || outcome == events.OutcomePartial
	switch {
	case x.Undone:
		return reversed
	case hasCost && outcome == events.OutcomeFailed && !isRevised && x.Charged[unit] == x.MaxCost[unit]:
		return failedInFull
	case hasCost, hasHappened && isFree:
		return charged
	case hasHappened, isRevised, x.Completion != nil, x.Unapplied != nil, x.LateJob:
		return reversed
	}
	return notPerformed
}
