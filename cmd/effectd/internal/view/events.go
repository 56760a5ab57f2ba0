package view

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// eventColumns has fixed widths, because events are printed as they are read.
const eventColumns = "%-24s  %-8s  %-20s  %-26s  %-16s  %s"

// EventHeading is the heading above the lines of [PrintEvent].
var EventHeading = fmt.Sprintf(eventColumns, "TIME", "POSITION", "EVENT", "ABOUT", "ACTOR", "WHAT")

const runColumns = "%-24s  %-8s  %-16s  %-17s  %-26s  %-16s  %s"

// RunHeading is the heading above the lines of [PrintRunEvent].
var RunHeading = fmt.Sprintf(runColumns, "TIME", "POSITION", "STEP", "EVENT", "EFFECT", "ACTOR", "WHAT")

// PrintRunEvent is like [PrintEvent] for an event of a known run, and names its step.
func PrintRunEvent(e *cli.Env, item replay.Item) {
	ev := item.Event
	printEvent(e, item, runColumns, display.Time(ev.Time), item.Position, ev.CausalID, ev.Type, ev.EffectID, DescribeActor(ev.Actor), item.Summary)
}

const stepColumns = "%-24s  %-8s  %-16s  %-20s  %-26s  %-16s  %s"

// StepHeading is the heading above the lines of [PrintEventWithStep].
var StepHeading = fmt.Sprintf(stepColumns, "TIME", "POSITION", "STEP", "EVENT", "ABOUT", "ACTOR", "WHAT")

// PrintEventWithStep is like [PrintEvent], with a column for the step.
func PrintEventWithStep(e *cli.Env, item replay.Item) {
	ev := item.Event
	printEvent(e, item, stepColumns, display.Time(ev.Time), item.Position, ev.CausalID, ev.Type, EventSubject(ev), DescribeActor(ev.Actor), item.Summary)
}

// An eventLine is the JSON form of an event of the log.
type eventLine struct {
	Position events.Position `json:"position"`
	Event    events.Raw      `json:"event"`
	Diff     []string        `json:"diff,omitempty"`
}

// PrintEvent prints an event of the log, and its diff, in one write.
func PrintEvent(e *cli.Env, item replay.Item) {
	ev := item.Event
	printEvent(e, item, eventColumns, display.Time(ev.Time), item.Position, ev.Type, EventSubject(ev), DescribeActor(ev.Actor), item.Summary)
}

func printEvent(e *cli.Env, item replay.Item, columns string, cells ...any) {
	if e.JSON {
		e.PrintJSON(eventLine{item.Position, events.CanonicalOf(item.Event), DiffLines(item.Diff)})
		return
	}
	text := strings.TrimRight(cli.Sanitize(fmt.Sprintf(columns, cells...)), " ")
	for _, line := range DiffLines(item.Diff) {
		text += "\n" + cli.Sanitize(indentDiffLine(line))
	}
	e.Printf("%s", text)
}

// EventSubject returns an event's effect, or else its task or run. The tenant is named unless it is
// the default one.
func EventSubject(ev *events.Event) string {
	name := cmp.Or(string(ev.TaskID), string(ev.RunID))
	switch {
	case ev.EffectID != "":
		return string(ev.EffectID)
	case ev.Tenant == home.DefaultTenant, ev.Tenant == events.SystemTenant:
		return name
	}
	return strings.TrimSuffix(string(ev.Tenant)+"/"+name, "/")
}

// DescribeActor returns the name of an event's actor.
func DescribeActor(a events.Actor) string {
	if a == events.SystemActor {
		return "the ledger"
	}
	return string(a)
}

// DiffLines returns the lines of a diff with their marks, and without escaping.
func DiffLines(diff []words.TextLine) (lines []string) {
	for _, line := range diff {
		if line.Mark != "" {
			line.Text = line.Mark + " " + line.Text
		}
		lines = append(lines, line.Text)
	}
	return lines
}

func indentDiffLine(line string) string { return "    " + strings.ReplaceAll(line, "\t", "    ") }

// PrintDiff prints the lines of a diff.
func PrintDiff(p *cli.Page, diff []words.TextLine) {
	for _, line := range DiffLines(diff) {
		p.Line(indentDiffLine(line))
	}
}
