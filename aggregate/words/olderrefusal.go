package words

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These patterns match the amounts in messages that have no [events.Shortfall], because they come from
// an older node or were logged before log format 5.
var (
	unitPrefixPattern = regexp.MustCompile(`^(?:[a-z_]+: )??(?:budgets\.)?([a-z0-9_-]+): (?:task |the )`)
	limitPattern      = regexp.MustCompile(`\blimit ([a-z0-9_-]+)=([0-9]+)/([^ /]+)(?:/(resource|principal))? of task`)
	amountPhrases     = []*regexp.Regexp{
		regexp.MustCompile(` has (-?[0-9]+(?: [a-z0-9_-]+)?) left and the effect may cost ([0-9]+)`),
		regexp.MustCompile(`cap on unsettled effects, which is ([0-9]+ [a-z0-9_-]+)`),
		regexp.MustCompile(`unsettled effects hold ([0-9]+)`),
		regexp.MustCompile(` \(([0-9]+) already used\)`),
		regexp.MustCompile(`must be at least ([0-9]+), because the task has already spent ([0-9]+) and has ([0-9]+) reserved`),
	}
)

// Restate is like [Units.Refusal] for a message of an older node or log format, and leaves any other
// text unchanged. `field` is the field that a refusal names. It can be empty if the message starts with
// the field.
func (u Units) Restate(field, message string) string {
	unit := events.Unit(strings.TrimPrefix(field, "budgets."))
	if m := unitPrefixPattern.FindStringSubmatch(message); m != nil && field == "" {
		unit = events.Unit(m[1])
	}
	clauses := strings.Split(message, "; ")
	for i, clause := range clauses {
		if m := limitPattern.FindStringSubmatch(clause); m != nil {
			unit = events.Unit(m[1])
			most, err := strconv.ParseInt(m[2], 10, 64)
			if _, isMoney := u.Currency(unit); isMoney && err == nil {
				l := events.TaskLimit{Unit: unit, Max: most, Window: events.Window(m[3]), Per: events.LimitScope(m[4])}
				clause = strings.Replace(clause, m[0], "limit "+u.FormatLimit(l)+" of task", 1)
			}
		}
		if _, isMoney := u.Currency(unit); isMoney {
			clauses[i] = u.restateAmounts(unit, clause)
		}
	}
	return strings.Join(clauses, "; ")
}

func (u Units) restateAmounts(unit events.Unit, text string) string {
	for _, phrase := range amountPhrases {
		at := phrase.FindStringSubmatchIndex(text)
		for i := len(at) - 2; i >= 2; i -= 2 {
			number, _, _ := strings.Cut(text[at[i]:at[i+1]], " ") // the stored unit may follow
			if n, err := strconv.ParseInt(number, 10, 64); err == nil {
				text = text[:at[i]] + u.Format(unit, n) + text[at[i+1]:]
			}
		}
	}
	return text
}

// unitOfOlderRefusal returns the unit with which the message of a refusal without a shortfall begins, or "".
func unitOfOlderRefusal(e *wire.AdmitError) string {
	isAboutAmount := e.Code == wire.BudgetExceeded || e.Code == wire.ExposureExceeded || e.Code == wire.LimitExceeded
	if unit, _, found := strings.Cut(e.Message, ": "); found && isAboutAmount && events.ValidToken(unit) {
		return unit
	}
	return ""
}
