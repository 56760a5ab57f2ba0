package match

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// movements sorts the rows of one key by what they did.
type movements struct {
	payments, returns, void, unclear []*Row
	net                              int64
	fees                             int64 // see [Result.withoutFees]
}

func (r *Result) sortRows(rows []*Row) (m movements) {
	for _, row := range rows {
		m.net = addAmounts(m.net, r.netOf(row))
		switch {
		case row.status == void:
			m.void = append(m.void, row)
		case row.status == unclear:
			m.unclear = append(m.unclear, row)
		case row.amount*r.Sign < 0, row.credit > 0:
			m.returns = append(m.returns, row)
		case row.refunded > 0:
			m.payments, m.returns = append(m.payments, row), append(m.returns, row)
		default:
			m.payments = append(m.payments, row)
		}
	}
	return m
}

// netOf returns the amount that a row paid, which is negative for a return.
func (r *Result) netOf(row *Row) int64 {
	if row.status != booked {
		return 0
	}
	return row.amount*r.Sign - row.refunded - row.credit
}

// addAmounts saturates far above any valid amount, so that no sum overflows.
func addAmounts(a, b int64) int64 {
	const limit = 64 * events.MaxAmount
	return max(-limit, min(a+b, limit))
}

// classifyRows compares the effects of a key with all of its rows.
func (r *Result) classifyRows(g *group) Finding {
	candidates := slices.DeleteFunc(slices.Clone(g.entries), func(e *Entry) bool { return e.standing == notPerformed })
	m := r.sortRows(g.rows)
	fee, feeDetail := r.compareFees(candidates, m)
	m = r.withoutFees(candidates, m)
	f := Finding{Entries: candidates, Rows: g.rows}
	if len(candidates) == 0 {
		f.Entries = g.entries
	}
	declines := ""
	if !isRepayment(candidates, m) {
		declines = r.describeDeclines(g, candidates, m)
	}
	switch split := r.describeSplitReturn(candidates, m); {
	case g.isShared:
		f.Class, f.Detail = Ambiguous, "another row names this key together with other keys"
	case len(candidates) > 1 && isRepayment(candidates, m):
		f.Class, f.Detail = Agrees, "returned and paid again"
		if len(m.returns) == 0 {
			f.Detail = "paid by a later attempt"
		}
	case declines != "":
		f.Class, f.Detail = Agrees, declines
	case split != "":
		f.Class, f.Detail = Agrees, split
	case fee != nil:
		f.Class, f.Detail, f.Fee = Differs, feeDetail, fee
	case len(candidates) > 1:
		f.Class, f.Detail = Ambiguous, fmt.Sprintf("%d effects with this key were or may have been performed", len(candidates))
		if len(m.void) > 0 {
			f.Detail += fmt.Sprintf(", and it is unclear which of them failed in line %d", m.void[0].Line)
		}
	case len(m.unclear) > 0:
		f.Class, f.Detail = Differs, m.unclear[0].remark
	case len(candidates) == 0 && len(m.void) == len(g.rows):
		f.Class, f.Detail = Agrees, "not paid according to both"
	case len(candidates) == 0 && wasSentInGap(g.entries) && len(m.returns) > 0:
		f.Class, f.Detail = Differs, "recorded with --already-sent, but returned, so it may be unpaid; see effectd get "+string(g.entries[len(g.entries)-1].ID)
	case len(candidates) == 0 && wasSentInGap(g.entries):
		f.Class, f.Detail = Differs, "recorded with --already-sent, so the ledger has no charge for it"
	case len(candidates) == 0:
		f.Class, f.Detail = Differs, "on the statement, but recorded as not having happened"+warnOfAnotherSend(g.entries)
	case len(m.payments) > 1:
		f.Class, f.Detail = Duplicated, fmt.Sprintf("on the statement %d times", len(m.payments))
	default:
		f.Class, f.Detail = r.classifyOne(candidates[0], m)
	}
	if f.Class == Agrees && slices.ContainsFunc(candidates, (*Entry).isReturned) {
		f.Class, f.Detail = r.checkReturns(candidates, m, f.Detail)
	}
	if f.Class == Resolvable {
		f.Rows = append(m.payments, m.void...)
		f.Class, f.Detail = r.checkProof(candidates[0], m, len(g.entries)-1)
	}
	if f.Class == Resolvable && r.By.CanRecur() {
		f.Class, f.Detail = r.checkOwner(candidates[0], m.payments[0], g.entries)
	}
	if f.Class == Resolvable {
		f.Class, f.Detail = r.checkExcluded(candidates[0], g)
	}
	if f.Class == Agrees && (g.isChargedInFull() || declines != "" && len(m.payments) > 0) {
		f.Class, f.Detail = r.checkExcludedReturn(g, f.Detail)
	}
	return f
}

// warnOfAnotherSend returns what to do if the step of an unrecorded payment can still be sent, or "".
func warnOfAnotherSend(attempts []*Entry) string {
	var open, sent events.EffectID
	for _, e := range attempts {
		if e.canBeSent {
			open = e.ID
		}
		if e.wasSent {
			sent = max(sent, e.ID)
		}
	}
	if open == "" {
		return ""
	}
	warning := "; it can still be sent, so first run effectd revoke " + string(open)
	if sent != "" {
		warning += ", and then correct effect " + string(sent)
	}
	return warning
}

// isRepayment reports whether both sides show that every payment but one was returned or not made.
func isRepayment(candidates []*Entry, m movements) bool {
	standing := slices.DeleteFunc(slices.Clone(candidates), func(e *Entry) bool { return e.standing == reversed })
	expected := slices.DeleteFunc(slices.Clone(candidates), func(e *Entry) bool { return e.mayBeAbsent })
	return len(standing) == 1 && standing[0].standing == charged && m.net == standing[0].Amount &&
		len(m.payments) >= len(expected) && len(m.payments) <= len(candidates) && len(m.returns) == len(m.payments)-1 && len(m.unclear) == 0
}

// classifyOne compares an effect with rows that contain at most one payment.
func (r *Result) classifyOne(e *Entry, m movements) (Class, string) {
	isReturned, isPaid := len(m.returns) > 0, len(m.payments) > 0
	switch {
	case e.isForeign:
		return Differs, "the effect is in another currency"
	case e.standing == inFlight:
		return Differs, "the effect has no outcome yet"
	case !isPaid && isReturned && r.isSignedByDirection && m.returns[0].flow == incoming:
		return Differs, r.describeIncoming(m.returns[0])
	case !isPaid && isReturned:
		return Differs, "a return, whose payment is not on this statement"
	case !isPaid && e.standing == reversed:
		return Agrees, "not paid according to both"
	case !isPaid:
		return Differs, m.void[0].remark
	case isReturned && e.standing == unknown:
		return Differs, "paid and returned, while the outcome is unknown"
	case isReturned && m.net != e.payment():
		return Differs, "a return that the ledger does not reflect"
	case isReturned:
		return Agrees, "returned according to both"
	case e.standing == reversed:
		return Differs, "on the statement without a return, but recorded as not paid; if the return is on a later statement, pass --until, and if this row is the return, --sign"
	case e.standing == failedInFull:
		return Differs, "on the statement, but recorded as failed"
	case m.net != e.Amount:
		return Differs, "another amount"
	case m.payments[0].isTooOldFor(e):
		return Differs, r.statement.describeAge(m.payments[0])
	case e.standing == unknown:
		return Resolvable, ""
	}
	return Agrees, ""
}

// checkProof looks for a reason why a payment with the key and amount of an unknown effect may not be
// its success (invariant T1). Each of the key's other effects can account for one failed row.
func (r *Result) checkProof(e *Entry, m movements, others int) (Class, string) {
	row := m.payments[0]
	switch word := r.findReturnWord(e, row); {
	case e.setback != "":
		return Differs, "not settled from a statement, because " + e.setback + "; see effectd get " + string(e.ID)
	case len(m.void) > others:
		return Differs, m.void[0].remark
	case word != "":
		return Differs, fmt.Sprintf("the row may be a return, because it contains %q", word)
	case !r.isInPeriod(e.At):
		return Differs, "the effect is outside the period of --since and --until"
	case row.doubt != "":
		return Ambiguous, row.doubt
	case row.flow == incoming && !r.collects:
		return Ambiguous, r.describeIncoming(row)
	case row.mayBeCut:
		return Ambiguous, "the file may be cut off in this row; if it is complete, add a line break at its end"
	case r.IsSignInDoubt:
		return Ambiguous, "the row may be a payment or a return; pass --sign"
	case r.unkeyed[e.requested] && r.By != ByBusinessKey:
		return Ambiguous, "another effect with this amount lacks a field of --by"
	case r.unkeyed[e.requested]:
		return Ambiguous, "an effect with this amount is older than the operation's current business key"
	}
	return Resolvable, ""
}

func (r *Result) describeIncoming(row *Row) string {
	cause := fmt.Sprintf("the row is incoming, because its %s is %q", r.statement.columns[row.flowColumn], row.cells[row.flowColumn])
	if r.paysOut {
		return cause + ", unlike most payments of the operation"
	}
	return cause + "; if the operation collects money, select such rows with --where"
}

// findReturnWord returns a word of the row that suggests a return. A word in the operation's name or
// in the key describes the action itself, which can be a refund.
func (r *Result) findReturnWord(e *Entry, row *Row) string {
	return r.findReturnWordIn(e, row.Text+" "+row.kind)
}

func (r *Result) findReturnWordIn(e *Entry, text string) string {
	own := normalize(string(r.Operation) + " " + e.Key)
	for _, word := range splitWords(normalize(text)) {
		for _, stem := range returnStems {
			if strings.HasPrefix(word, stem) && !strings.Contains(own, stem) {
				return word
			}
		}
	}
	return ""
}
