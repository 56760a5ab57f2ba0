package words

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
)

// diffContext is the number of unchanged lines that [DiffText] keeps around a change.
const diffContext = 3

// DiffText returns the changed lines of a file with their context. A line without a mark stands for
// the omitted lines.
func DiffText(before, after string) (out []TextLine) {
	if strings.Contains(before, "\r\n") && strings.Contains(after, "\r\n") {
		before, after = strings.ReplaceAll(before, "\r\n", "\n"), strings.ReplaceAll(after, "\r\n", "\n")
	}
	all := diffLines(strings.TrimSuffix(before, "\n"), strings.TrimSuffix(after, "\n"))
	if !slices.ContainsFunc(all, isChanged) {
		return []TextLine{{Text: "no line has changed"}}
	}
	isOmitting := false
	for i, line := range all {
		isShown := slices.ContainsFunc(all[max(0, i-diffContext):min(len(all), i+diffContext+1)], isChanged)
		if isShown {
			out = append(out, line)
		} else if !isOmitting {
			out = append(out, TextLine{Text: "…"})
		}
		isOmitting = !isShown
	}
	return out
}

func isChanged(line TextLine) bool { return line.Mark != " " }

// diffFacts returns the facts that differ, sorted by name, with the old one first.
func diffFacts(before, after map[string]string) (out []TextLine) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] == after[name] {
			continue
		}
		if text := before[name]; text != "" {
			out = append(out, TextLine{"-", text})
		}
		if text := after[name]; text != "" {
			out = append(out, TextLine{"+", text})
		}
	}
	return out
}

// DiffUsers returns a line for each side of each user who was added, changed or removed.
func DiffUsers(before, after []events.User) []TextLine {
	was, is, identities := map[string]string{}, map[string]string{}, map[string]string{}
	for _, u := range before {
		name := string(events.ActorOf(u.Tenant, u.Principal))
		was[name], identities[name] = name+": "+describeUser(u), u.Identity()
	}
	for _, u := range after {
		name := string(events.ActorOf(u.Tenant, u.Principal))
		is[name] = name + ": " + describeUser(u)
		if old := identities[name]; old != "" && old != u.Identity() {
			is[name] += " (another user with the same name)"
		}
	}
	return diffFacts(was, is)
}

// describeUser omits the user's ID, which looks like a key but is not valid as one after a rotation.
func describeUser(u events.User) string {
	parts := []string{string(u.Role), labeled("groups", strings.Join(u.Groups, " ")), labeled("operations", strings.Join(u.Operations, " ")),
		labeled("email", u.Email), labeled("expires", formatInstant(u.ExpiresAt)), "key " + u.PublicKey}
	if u.FormerKey != "" {
		parts = append(parts, "previous key "+u.FormerKey+" valid until "+formatInstant(u.FormerUntil))
	}
	if u.Log != nil && *u.Log {
		parts = append(parts, "access to the log")
	} else if u.Log != nil {
		parts = append(parts, "no access to the log")
	}
	return joinNonEmpty(parts...)
}

// DiffTasks returns the terms of a task that differ.
func (u Units) DiffTasks(before, after events.TaskOpened) []TextLine {
	return diffFacts(u.listTerms(before), u.listTerms(after))
}

func (u Units) listTerms(t events.TaskOpened) map[string]string {
	terms := map[string]string{"expiry": labeled("expires", formatInstant(t.ExpiresAt))}
	for unit, n := range t.Budgets {
		terms["budget "+string(unit)] = "budget " + u.Format(unit, n)
	}
	for unit, n := range t.Exposure {
		terms["exposure "+string(unit)] = "exposure " + u.Format(unit, n)
	}
	for _, h := range t.Holders {
		terms["holder "+string(h)] = "holder " + string(h)
	}
	for _, l := range t.Limits {
		terms["limit "+u.describeLimit(l)] = u.describeLimit(l)
	}
	if t.Zone != nil {
		terms["zone"] = labeled("time zone", t.Zone.Name)
	}
	return terms
}

// DiffLimits returns the ledger's limits that differ.
func DiffLimits(before, after events.Limits) []TextLine {
	return diffFacts(listLimits(before), listLimits(after))
}

func listLimits(l events.Limits) map[string]string {
	all := map[string]string{}
	if l == (events.Limits{}) {
		return all
	}
	for _, f := range Fields(events.CanonicalOf(l)) {
		all[f.Label] = labeled(f.Label, f.Value)
	}
	return all
}

// labeled returns a value with its label, or "" if there is no value.
func labeled(label, value string) string {
	if value == "" {
		return ""
	}
	return label + " " + value
}

func formatInstant(at events.Instant) string {
	if at.IsZero() {
		return ""
	}
	return at.Time().Format(time.RFC3339Nano)
}
