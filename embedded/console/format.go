package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"fmt"
	"html/template"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectCountUnit is the budget unit that counts effects. Every effect is charged in this unit.
const effectCountUnit = aggregate.UnitEffects

// templateFuncs are the functions available to templates.
var templateFuncs = template.FuncMap{
	"badge":           newStateBadge,
	"marked":          markLookalikes,
	"about":           words.ApproxDuration,
	"state":           describeState,
	"advice":          describeAdvice,
	"isReturn":        words.IsReturn,
	"isFree":          words.IsFree,
	"ifItCameBack":    func() string { return capitalize(words.IfItCameBack) },
	"plain":           escapeForDisplay,
	"rows":            flattenJSON,
	"count":           func(n int, one, many string) string { return words.Count(n, one, many) },
	"excerpt":         func(s string) string { return escapeKeepingNewlines(truncate(s, 400)) },
	"short":           func(s any) string { return truncate(escapeForDisplay(s), 120) },
	"pretty":          prettyJSON,
	"lines":           escapeKeepingNewlines,
	"evidence":        func(e *events.Evidence) string { return policy.Legible(words.Evidence(e)) },
	"why":             explainUnknown,
	"refusal":         explainRefusal,
	"detail":          refusalDetail,
	"heldBy":          explainHold,
	"length":          func(d time.Duration) string { return words.Duration(d) },
	"holds":           displayCost,
	"notDone":         describeNotDone,
	"window":          words.LimitWindow,
	"used":            limitPercent,
	"scope":           formatScopeParam,
	"lifters":         describeLifters,
	"costUnits":       costUnits,
	"contradictions":  listContradictions,
	"unapplied":       explainUnapplied,
	"actors":          listActors,
	"approvers":       func(x *wire.Effect) string { return joinActors(x.ApprovedBy()) },
	"stateName":       func(s wire.State) string { return cmp.Or(stateNames[s], string(s)) },
	"name":            nameEffect,
	"code":            renderLines,
	"prose":           keepAmountsWhole,
	"shown":           shownAmount,
	"isUncharged":     isUncharged,
	"hasAmount":       hasAmount,
	"isToolError":     isToolError,
	"isAwaitingAgent": isAwaitingAgent,
	"actor":           actorLabel,
	"words":           underscoresToSpaces,
	"reason":          describeReason,
	"options":         describeOptions,
	"keyName":         nameKey,
	"capital":         capitalize,
	"hasUserID":       hasUserID,
}

// timeFuncs returns the template functions that show a ledger time on the wall clock.
func timeFuncs(state func() *aggregate.State) template.FuncMap {
	wall := func(at events.Instant) events.Instant { return state().Head().Clock.WallTime(at) }
	inLayout := func(layout string) func(events.Instant) template.HTML {
		return func(at events.Instant) template.HTML { return timeElement(wall(at), wall(at).Time().Format(layout)) }
	}
	return template.FuncMap{"wall": wall, "clock": inLayout("15:04:05 UTC"), "moment": inLayout("2006-01-02 15:04:05 UTC")}
}

// amountFuncs returns the template functions that format amounts.
func amountFuncs(units words.Units) template.FuncMap {
	return template.FuncMap{
		"money":      func(a events.Amounts) template.HTML { return keepAmountsWhole(units.FormatCost(a)) },
		"amount":     func(u events.Unit, n int64) template.HTML { return keepAmountsWhole(units.Format(u, n)) },
		"amountText": units.Format,
		"decimal":    units.Decimal,
		"inputUnit":  func(u events.Unit) string { return inputUnit(units, u) },
		"outcomes":   func(x *wire.Effect) []outcomeChoice { return listOutcomeChoices(units, x) },
		"sentence":   func(e *wire.Error) template.HTML { return keepAmountsWhole(formatRefusalSentence(units, e)) },
		"refused":    func(e *wire.Error) template.HTML { return keepAmountsWhole(describeRefusal(units, e)) },
		"obstacle":   func(e *wire.AdmitError) template.HTML { return keepAmountsWhole(explainAdmitError(units, e)) },
		"deferred": func(d events.EvidenceDeferred) template.HTML {
			return keepAmountsWhole(escapeForDisplay(capitalize(units.Deferred(&d))))
		},
		"remarks": func(x *wire.Effect) []remark { return listRemarks(units, x) },
	}
}

// escapeForDisplay converts a value to a string, and escapes any characters that could alter how it
// is displayed.
func escapeForDisplay(s any) string { return policy.Legible(fmt.Sprint(s)) }

// listActors returns the users in a slice, or in the slice that a pointer refers to. A template would
// treat a pointer to an empty slice as true.
func listActors(list any) []events.Actor {
	if p, is := list.(*[]events.Actor); is && p != nil {
		return *p
	}
	all, _ := list.([]events.Actor)
	return all
}

// underscoresToSpaces returns an identifier with spaces instead of underscores.
func underscoresToSpaces(s any) string { return strings.ReplaceAll(fmt.Sprint(s), "_", " ") }

// staticETag is the ETag of the static files.
var staticETag = func() string {
	sum := sha256.New()
	_ = fs.WalkDir(staticFiles, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			content, _ := staticFiles.ReadFile(path)
			_, _ = sum.Write(content)
		}
		return err
	})
	return `"` + hex.EncodeToString(sum.Sum(nil)[:8]) + `"`
}()

// stateNames replaces the names of those states that only developers would understand.
var stateNames = map[wire.State]string{wire.StatePrepared: "awaiting approval", wire.StatePermitted: "allowed, not sent",
	wire.StateAdmitted: "waiting to be sent", wire.StateDispatched: "being sent"}

// A badge summarizes an effect's state with a color, a symbol and a word.
type badge struct{ Kind, Mark, Word string }

func newStateBadge(x *wire.Effect) badge {
	switch x.State {
	case wire.StatePrepared:
		if x.Permit != nil && x.Permit.State == wire.PermitPendingState {
			return badge{"waits", "…", "awaiting approval"}
		}
		return badge{"waits", "…", "prepared"}
	case wire.StatePermitted:
		return badge{"waits", "…", stateNames[x.State]}
	case wire.StateAdmitted:
		return badge{"runs", "→", stateNames[x.State]}
	case wire.StateDispatched:
		return badge{"runs", "→", "being sent"}
	case wire.StateUnknown:
		return badge{"unknown", "?", "unknown"}
	case wire.StateRefused:
		return badge{"over", "–", "refused"}
	case wire.StateSettled:
		return outcomeBadge(x)
	}
	return badge{"over", "", string(x.State)}
}

// These badges replace the outcome's badge when later evidence contradicts the recorded evidence,
// because there is no proof of which of the two is correct.
var (
	contradictedBadge        = badge{"bad", "!", "contradicted"}
	closedContradictionBadge = badge{"over", "!", "contradicted, closed"}
)

func outcomeBadge(x *wire.Effect) badge {
	switch {
	case x.ContradictionsOpen > 0:
		return contradictedBadge
	case x.Undone && x.Returned != nil:
		return badge{"over", "←", "returned"}
	case x.Undone:
		return badge{"over", "←", "undone"}
	case isCorrectedToZero(x):
		return badge{"over", "←", "corrected to zero"}
	case len(x.Contradicted) > 0:
		return closedContradictionBadge
	}
	outcome := x.Outcome
	if x.Completion != nil {
		outcome = x.Completion.Outcome
	}
	switch outcome {
	case events.OutcomeSucceeded:
		if x.Means == events.MeansAccepted && x.Completion == nil {
			return badge{"runs", "→", "accepted"}
		}
		return badge{"good", "✓", "succeeded"}
	case events.OutcomeFailed:
		return badge{"bad", "×", "failed"}
	case events.OutcomePartial:
		return badge{"bad", "÷", "partial"}
	}
	return badge{"over", "–", "no effect"}
}

// explainUnknown returns a sentence that explains why an outcome is unknown.
func explainUnknown(r events.Reason) string {
	switch r {
	case events.ReasonResponseLost:
		return "The connection failed before a complete response arrived. The request may have reached the service."
	case events.ReasonTimeout:
		return "The service did not respond in time."
	case events.ReasonReported:
		return "The producer's function or program ended without proof of what it did."
	case events.ReasonAdapterError:
		return "The attempt to send the request was interrupted."
	case events.ReasonDispatcherLost:
		return "The node that was sending the request did not report a result in time. That node may have stopped."
	case events.ReasonUnclassified:
		return "The service's response did not match any rule in the contract."
	case events.ReasonShutdown:
		return "The node was shut down while the request was in flight."
	case events.ReasonHistoryMissing:
		return "Part of the ledger's history is missing, and the effect may have been sent during that gap."
	}
	return strings.ReplaceAll(string(r), "_", " ")
}

// refusalDetail returns the reason that a policy or a user gave for refusing an effect, or "".
func refusalDetail(x *wire.Effect) string {
	if x.Refusal != nil && x.Refusal.Reason != "" {
		return x.Refusal.Reason
	}
	return x.Detail
}

// explainRefusal returns a sentence that explains why an effect was refused. The sentence does not
// end with a period.
func explainRefusal(x *wire.Effect) string {
	text := (&wire.Effect{Reason: x.Reason, AlreadySent: x.AlreadySent, KeyReserved: x.KeyReserved, ReservedBy: x.ReservedBy}).RefusalError().Message
	if detail := refusalDetail(x); detail != "" {
		text += ": " + strings.TrimSuffix(detail, ".")
	}
	return escapeForDisplay(strings.ToUpper(text[:1]) + text[1:])
}

// explainHold explains why an admitted effect has not been sent yet.
func explainHold(by wire.HeldBy) string {
	text := words.Hold(by)
	if text == "" {
		return ""
	}
	return capitalize(text) + "."
}

// displayCost returns the cost to show for an effect. For a settled effect, this is the amount
// charged now. For any other effect, it is the reserved amount, or the maximum cost if nothing
// is reserved.
func displayCost(x *wire.Effect) events.Amounts {
	switch {
	case x.State == wire.StateSettled:
		return x.Charged
	case len(x.Reservation) > 0:
		return words.OwnLines(x.TaskID, x.Reservation)
	}
	return x.MaxCost
}

// timeElement returns an HTML <time> element that displays the given text, with the exact time as a
// tooltip.
func timeElement(at events.Instant, words string) template.HTML {
	if at.IsZero() {
		return ""
	}
	exact := at.Time().Format("2006-01-02 15:04:05.000 UTC")
	return template.HTML(`<time datetime="` + at.Time().Format(time.RFC3339Nano) + `" title="` + exact + `">` + template.HTMLEscapeString(words) + `</time>`) //nolint:gosec // it holds no text of others
}

// prettyJSON indents JSON and escapes characters that could alter how it is displayed.
func prettyJSON(raw events.Raw) string {
	if len(raw) == 0 {
		return ""
	}
	v := slices.Clone(raw)
	if err := v.Indent(jsontext.WithIndent("  ")); err != nil {
		return policy.Legible(string(raw))
	}
	return escapeKeepingNewlines(string(v))
}

// escapeKeepingNewlines escapes characters that could alter how text is displayed, but keeps line
// breaks.
func escapeKeepingNewlines(text string) string {
	all := strings.Split(text, "\n")
	for i, line := range all {
		all[i] = policy.Legible(line)
	}
	return strings.Join(all, "\n")
}

// truncate shortens s to at most `limit` runes, and appends an ellipsis if s was cut.
func truncate(s string, limit int) string {
	n := 0
	for i := range s {
		n++
		if n > limit {
			return s[:i] + "…"
		}
	}
	return s
}
