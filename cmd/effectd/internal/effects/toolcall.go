package effects

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// summarizeRequest describes a pending effect for a row of a table.
func summarizeRequest(p *cli.Page, x *wire.Pending) string {
	if x.Tool == "" {
		return summarizeFields(p, x)
	}
	return x.Tool + " " + cli.TruncateTo(words.NewToolCall(x.Shown(), x.Guarded).Summary(), 120) // room for an absolute path
}

// summarizeFields shortens each long value, so that one field cannot push the others out of the row. For
// the same reason, the protected fields come last.
func summarizeFields(p *cli.Page, x *wire.Pending) string {
	const maxRunes = 400
	shown := *x
	shown.Payload = nil
	whole := display.Request(&shown, costFields(p, x))
	exposed, protected := shortenValues(x.Exposed), shortenValues(x.Payload)
	shown.Exposed = events.CanonicalOf(exposed)
	text := cli.TruncateTo(display.Request(&shown, costFields(p, x)), maxRunes)
	if x.BusinessKey != "" && text != whole {
		text += ", business key " + x.BusinessKey
	}
	maps.DeleteFunc(protected, func(name string, _ jsontext.Value) bool { return exposed[name] != nil })
	if len(protected) > 0 {
		text += "; protected: " + cli.TruncateTo(display.Fields(events.CanonicalOf(protected)), maxRunes)
	}
	return text
}

// shortenValues returns the fields of an object, and none for any other value.
func shortenValues(object events.Raw) map[string]jsontext.Value {
	fields := map[string]jsontext.Value{}
	_ = json.Unmarshal(object, &fields)
	for name, value := range fields {
		fields[name] = shortenValue(value)
	}
	return fields
}

// shortenValue returns a short value as it is, and both ends of any other as a string.
func shortenValue(value jsontext.Value) jsontext.Value {
	const maxRunes = 60
	var text string
	if json.Unmarshal(value, &text) != nil {
		text = string(value)
	}
	if runes := []rune(text); len(runes) > maxRunes {
		return events.CanonicalOf(string(runes[:maxRunes/2]) + "…" + string(runes[len(runes)-maxRunes/2+1:]))
	}
	return value
}

// printRequest shows the fields of a pending effect in full.
func printRequest(p *cli.Page, x *wire.Pending) {
	if x.Tool == "" {
		p.Field("request", display.AnnotatedFields(x.Shown(), costFields(p, x)))
		return
	}
	c := words.NewToolCall(x.Shown(), x.Guarded)
	p.Field("tool", x.Tool)
	p.Field("directory", x.Directory)
	for _, f := range c.Place {
		p.Field(f.Label, f.Value)
	}
	// Each line has a prefix, so that no argument can pass for a part of the statement.
	for _, f := range c.Fields {
		if !f.IsJSON {
			f.Value = `"` + f.Value + `"`
		}
		p.Field("argument", f.Label+" "+f.Value)
	}
	for _, b := range c.Blocks {
		p.Field("argument", b.Label+":")
		p.Flush()
		for _, line := range b.Lines {
			_, _ = io.WriteString(p.Out, "  | "+line.Mark+sanitizeCode(line.Text)+"\n")
		}
	}
}

// sanitizeCode is like [cli.Sanitize], but keeps tabs, and marks the end of trailing white space.
func sanitizeCode(line string) string {
	parts := strings.Split(line, "\t")
	for i := range parts {
		parts[i] = cli.Sanitize(parts[i])
	}
	if strings.TrimRight(line, " \t") != line {
		parts[len(parts)-1] += "¶"
	}
	return strings.Join(parts, "\t")
}

// guardedCallWarnings returns the warnings for the approver of a guarded call.
func guardedCallWarnings(x *wire.Pending) (warnings []string) {
	if !x.Guarded {
		return nil
	}
	for _, call := range x.Earlier {
		warnings = append(warnings, "an earlier call with the same tool and arguments (effect "+string(call.EffectID)+") "+call.Describe()+
			", so an approval could perform the action twice")
	}
	if x.PayloadError == "" && words.NewToolCall(x.Shown(), true).LacksArguments {
		warnings = append(warnings, "the arguments cannot be shown, because they were too large for the log")
	}
	return warnings
}

// guardAdmitWait is the time in which a guard admits an approved call if the agent is still waiting.
const guardAdmitWait = 2 * time.Second

// showApprovedCalls gives guards the time to admit the approved calls, and shows their latest state.
func showApprovedCalls(e *cli.Env, l *client.Client, calls []wire.Effect) (errs []error) {
	deadline := e.Now().Add(guardAdmitWait)
	for _, x := range calls {
		left := max(1, deadline.Sub(e.Now()).Milliseconds())
		if latest, err := l.Get(e.Ctx, wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitAdmitted, TimeoutMS: left}); err == nil {
			x = latest
		}
		// The approval has succeeded, even if the tool has already returned an error.
		if err := showEffect(e, &x, nil, false); err != nil && !errors.As(err, new(cli.ExitStatus)) {
			errs = append(errs, err)
		}
	}
	return errs
}
