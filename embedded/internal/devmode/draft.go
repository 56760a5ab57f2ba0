package devmode

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

var (
	identifier = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)
	// keyword matches the identifiers that YAML or CEL does not read as a name.
	keyword   = regexp.MustCompile(`^(?i:true|false|null|yes|no|on|off|in|nan|inf)$`)
	moneyName = regexp.MustCompile(`(?i)cents|amount|price|total|cost`)
)

// Draft returns an operation file that suits a first call. It contains none of the payload's values,
// and exposes no field, because it has no resource, cost or business key that would need one.
func Draft(name events.OperationName, payload events.Raw) string {
	var fields map[string]any
	_ = json.Unmarshal(payload, &fields) // the operation will refuse anything but an object
	timeout := "# timeout: 1m"
	if isCommand(fields) {
		timeout = "timeout: 1h"
	}
	return fmt.Sprintf(`name: %s
version: 1
adapter: {kind: caller}
%s[]
# The caller's check may settle an unknown call. If the service always lists a call within a known
# time, enable the two lines below. A check that returns NotFound after that time then runs it again.
reconcile:
  by_caller: true
  # not_found_is_conclusive: true
  # settling_window: 5m
# If a decline is routine, this line keeps it from needing attention.
# declines_expected: true
# In an outage, this line refuses new calls after 5 unknown ones in a row, until effectd resume.
# pause_after_unknown: 5
# A call that has not reported after this time is unknown.
%s
# To charge each call to the task's budget, give a unit and a whole amount.
# cost:
#   %s
`, yamlString(string(name)), rulesync.DraftPayload, timeout, exampleCost(fields))
}

// isCommand recognizes the payload of `effectd once`.
func isCommand(fields map[string]any) bool {
	_, isList := fields["command"].([]any)
	return isList && len(fields) == 1
}

// exampleCost charges a whole number that is named like money, or else counts the calls.
func exampleCost(fields map[string]any) string {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		n, isNumber := fields[name].(float64)
		if isNumber && n == math.Trunc(n) && identifier.MatchString(name) && moneyName.MatchString(name) {
			return "usd_cents: payload." + name
		}
	}
	return `calls: "1"`
}

func yamlString(s string) string {
	if identifier.MatchString(strings.ReplaceAll(s, "-", "_")) && !keyword.MatchString(s) {
		return s
	}
	return strconv.Quote(s)
}
