package console

import (
	"net/http"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// refusalHeading returns the heading of an error page.
func refusalHeading(e *wire.Error) string {
	if e.Code == wire.CommitUnknown || e.Code == wire.WaitTimeout {
		return "The result is not known yet"
	}
	switch e.Code.Status() {
	case http.StatusBadRequest:
		return "The request is not valid"
	case http.StatusForbidden:
		return "This action is not allowed"
	case http.StatusNotFound:
		return "Nothing was found"
	}
	return "The request was not completed"
}

// isAboutAmount reports whether the field of a refusal with this code is a budget unit.
func isAboutAmount(code wire.Code) bool {
	return code == wire.BudgetExceeded || code == wire.ExposureExceeded || code == wire.LimitExceeded
}

// explainAdmitError formats the reason why an effect is not admitted as a sentence.
func explainAdmitError(units words.Units, e *wire.AdmitError) string {
	return formatRefusalSentence(units, words.AdmitRefusal(e))
}

// formatRefusalSentence formats the message of e as a sentence, omitting the error code. Amounts are
// shown as they are everywhere else (invariant C13).
func formatRefusalSentence(units words.Units, e *wire.Error) string {
	text, field := strings.TrimSuffix(units.Refusal(e.Field, e.Message, e.Shortfall), "."), e.Field
	if unit := events.Unit(strings.TrimPrefix(field, "budgets.")); isAboutAmount(e.Code) && field != "" {
		field = ""
		if !strings.Contains(text, inputUnit(units, unit)) {
			text += " (in " + inputUnit(units, unit) + ")"
		}
	}
	text += "."
	switch {
	case field != "" && e.Code.Status() != http.StatusNotFound:
		text = "Check “" + field + "”: " + text
	case 'a' <= text[0] && text[0] <= 'z' && !strings.HasPrefix(text, "effectd"):
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return escapeForDisplay(text)
}

// describeRefusal formats a refusal for a notice. It ends with the error code, by which the manual
// lists the refusal.
func describeRefusal(units words.Units, e *wire.Error) string {
	return strings.TrimSuffix(formatRefusalSentence(units, e), ".") + " (" + string(e.Code) + ")."
}
