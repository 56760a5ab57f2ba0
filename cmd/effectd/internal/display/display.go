// Package display formats values that several commands print. Formatting that is shared with the
// console is in package aggregate/words.
package display

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Time formats an instant in UTC, to the millisecond.
func Time(at events.Instant) string { return at.Time().Format("2006-01-02 15:04:05.000Z") }

// Size formats a number of bytes.
func Size(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}

// Heads describes how much of the log is covered by a signed head.
func Heads(h *wire.Heads) string {
	text := "nothing yet"
	if h.Size > 0 {
		text = "up to " + h.Position.String()
	}
	if !h.Signing {
		text += "; not signing: " + h.Reason
	}
	return text
}

// Intake describes the state of the request queue.
func Intake(i *wire.Intake) string {
	text := "off: " + i.Reason
	if i.Serving {
		text = words.Number(int64(i.Waiting)) + " waiting"
	}
	if i.DenialsDropped > 0 {
		text += "; " + words.Count(i.DenialsDropped, "denial", "denials") + " dropped"
	}
	return text
}

// Feed describes how far the feed lags behind the log.
func Feed(f *wire.Feed) string {
	text := "up to date"
	if f.Behind > 0 {
		text = words.Count(f.Behind, "event", "events") + " behind"
	}
	if f.Reason != "" {
		text += ": " + f.Reason
	}
	return text
}

// Finding formats a violation that an audit found.
func Finding(f *audit.Finding) string {
	return fmt.Sprintf("%s at %s: %s", f.Code, f.Position, f.Message)
}

// Request returns a one-line summary of an effect for an approver, such as "charge account/alice:
// amount 1500". `notes` is passed to [AnnotatedFields].
func Request(x *wire.Pending, notes map[string]string) string {
	text := string(x.Operation) + " " + x.Resource
	if fields := AnnotatedFields(x.Shown(), notes); fields != "" {
		text += ": " + fields
	}
	if x.Subject != "" {
		text += ", for " + x.Subject
	}
	return text
}

// Fields formats a JSON object's fields, sorted by name. Values are printed as JSON.
func Fields(object events.Raw) string { return AnnotatedFields(object, nil) }

// AnnotatedFields is like [Fields], but adds a note to the named fields, as in "amount 1500 (USD 15.00)".
func AnnotatedFields(object events.Raw, notes map[string]string) string {
	var members map[string]jsontext.Value
	if json.Unmarshal(bytes.TrimSpace(object), &members) != nil {
		return string(object)
	}
	parts := make([]string, 0, len(members))
	for _, name := range slices.Sorted(maps.Keys(members)) {
		text := name + " " + string(members[name])
		if note := notes[name]; note != "" {
			text += " (" + note + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// Join formats a list of names, separated by commas.
func Join[T ~string](names []T) string {
	texts := make([]string, len(names))
	for i, name := range names {
		texts[i] = string(name)
	}
	return strings.Join(texts, ", ")
}

// OriginalCausalID returns the causal ID under which the effect's step was first submitted, without
// the "#n" suffix that later attempts carry.
func OriginalCausalID(x *wire.Effect) string {
	if x.RetryNumber == 0 {
		return string(x.CausalID)
	}
	return strings.TrimSuffix(string(x.CausalID), "#"+strconv.Itoa(x.RetryNumber))
}
