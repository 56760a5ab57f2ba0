package duration

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

const daysPerMonth = 30

var quantityPattern = regexp.MustCompile(`^([0-9]{1,9}(?:\.[0-9]{1,9})?) *([A-Za-z]*)$`)

// explain returns the reason why text is not a duration.
func explain(text string) string {
	invalid := fmt.Sprintf("%q is not a valid duration; use the units s, m (minutes), h and d, such as 30s, 12h or 30d", text)
	m := quantityPattern.FindStringSubmatch(text)
	if m == nil {
		if pointed := strings.Replace(text, ",", ".", 1); syntaxPattern.MatchString(pointed) {
			return text + " contains a comma; use a decimal point, such as 1.5h"
		}
		return invalid
	}
	number, unit := m[1], strings.ToLower(m[2])
	if m[2] == "M" {
		unit = "month"
	}
	inDays := func(each float64) string {
		n, _ := strconv.ParseFloat(number, 64) // the pattern admits only numbers
		return strconv.FormatFloat(math.Ceil(n*each), 'f', 0, 64) + "d"
	}
	switch unit {
	case "":
		return fmt.Sprintf("%[1]s has no unit; write %[1]ss for seconds, %[1]sm for minutes, %[1]sh for hours or %[1]sd for days", number)
	case "mo", "mos", "mon", "mth", "mths", "month", "months":
		return text + ": months differ in length, so write a number of days: " + inDays(daysPerMonth)
	case "y", "yr", "yrs", "year", "years":
		return text + ": years differ in length, so write a number of days: " + inDays(365)
	case "w", "wk", "wks", "week", "weeks":
		return text + ": weeks are not a unit, so write a number of days: " + inDays(7)
	case "d", "day", "days", "h", "hr", "hrs", "hour", "hours", "min", "mins", "minute", "minutes", "s", "sec", "secs", "second", "seconds":
		return text + " is not a valid duration; write " + number + unit[:1]
	}
	return invalid
}
