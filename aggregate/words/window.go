package words

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// ParseWindow reads the window of a limit, which is a calendar period or a duration. A duration such
// as 1.5d is rewritten in a form that every release can read from the log.
func ParseWindow(text string) (events.Window, error) {
	const expected = "the window must be hour, day, week, month, or a duration from 1s to 90d"
	w := events.Window(text)
	if _, rolls := w.Rolling(); rolls || w.IsCalendar() {
		return w, nil
	}
	d, err := duration.Parse(text)
	if err != nil && text != "" && text[0] >= '0' && text[0] <= '9' {
		return "", fmt.Errorf("%s; %w", expected, err)
	}
	if err != nil || d < events.MinRollingWindow || d > events.MaxRollingWindow {
		return "", errors.New(expected)
	}
	return events.Window(duration.Format(d)), nil
}

// WindowWarning returns a warning if l limits money in a window such as 1m, whose author may have
// meant a month. Otherwise it returns "".
func (u Units) WindowWarning(l events.TaskLimit) string {
	warning := duration.MinutesWarning(string(l.Window))
	if _, isMoney := u.Currency(l.Unit); !isMoney || warning == "" {
		return ""
	}
	return "the window " + warning + `; the window "month" is a calendar month`
}
