package main

import (
	"regexp"
	"strings"

	"github.com/effectd/effectd/events/wire"
)

// The log records only a code and a message for a refused admission, so these patterns extract the
// task ID from the message. The extracted task may be an ancestor of the effect's task.
var (
	budgetExceededPattern = regexp.MustCompile(`^task (.+) has (?:-?\d+ left and the effect may cost \d+$|no budget in this unit, only in )`)
	limitExceededPattern  = regexp.MustCompile(`^the ([a-z ]*)limit [^ /]+/(\S+) of task (.+) has -?\d+ left and the effect may cost `)
)

// parseOverBudgetTaskID extracts the task ID from a budget_exceeded error message. It returns "" if
// the message does not match.
func parseOverBudgetTaskID(message string) string {
	if m := budgetExceededPattern.FindStringSubmatch(message); m != nil {
		return m[1]
	}
	return ""
}

// admissionHint returns the hint for a permitted effect whose admission was refused, or "" for any
// other effect.
func admissionHint(x *wire.Effect) string {
	if x.State != wire.StatePermitted || x.AdmitError == nil {
		return ""
	}
	unit, message, _ := strings.Cut(x.AdmitError.Message, ": ")
	remedy := "fix the cause of the refusal"
	if task := parseOverBudgetTaskID(message); task != "" {
		remedy = "an operator can raise the budget: effectd task amend " + shellQuote(task) + " --budget " + unit + "=N"
	} else if m := limitExceededPattern.FindStringSubmatch(message); m != nil {
		flag := " --limit "
		if m[1] == "soft " {
			flag = " --approve-above "
		}
		remedy = "an operator can raise the limit: effectd task amend " + shellQuote(m[3]) + flag + unit + "=N/" + m[2]
	}
	return "the effect will not be sent automatically; " + remedy + "; the producer must then repeat the request with --run-id " + shellQuote(string(x.RunID)) + " --step " + shellQuote(originalCausalID(x)) + " (and with --retry if the effect has expired by then)"
}
