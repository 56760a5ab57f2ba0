package cli

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// EventFilterFlags select events of the log, for `history` and `watch`.
type EventFilterFlags struct {
	EffectChoiceFlags
	Since string `placeholder:"SEQ.N|TIME|1h" help:"Show only events at or after this log position or time. A duration such as 1h means one hour ago."`
	Until string `placeholder:"SEQ.N|TIME|1h" help:"Show only events up to and including this log position, or before this time. A duration such as 1h means one hour ago."`
	TimezoneFlag
	Actor      string   `placeholder:"NAME" help:"Filter by the user who caused the event, given as NAME or TENANT/NAME. It also matches the author that a change of rules, users or tokens states, which is not authenticated."`
	Type       []string `placeholder:"TYPE" help:"Filter by event type, such as settled or unknown."`
	Operation  string   `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Task       string   `short:"t" placeholder:"ID" help:"Filter by task, without its subtasks."`
	TenantName string   `name:"tenant" placeholder:"NAME" help:"Filter by tenant."`
	Changes    bool     `help:"Show only what was not routine: rules, users, tokens, keys, tasks, pauses, operators' actions, starts and stops."`
}

// TimezoneFlag holds the zone of the dates that name a point in the log.
type TimezoneFlag struct {
	Timezone string `placeholder:"ZONE" help:"Time zone for a date, or a time without an offset, such as Europe/Berlin (default: UTC)."`
}

// ParsePoint is like [ParseReplayPoint], in the flag's zone.
func (f *TimezoneFlag) ParsePoint(e *Env, name, text string) (replay.Point, error) {
	zone, err := ParseZone(f.Timezone)
	if err != nil {
		return replay.Point{}, err
	}
	if exact, err := ParsePastTime(name, text, e.Now(), zone); err == nil && !digitsPattern.MatchString(text) {
		text = exact
	}
	return ParseReplayPoint(name, text, e.Now())
}

// FiltersByContent reports whether a filter other than the period, the tenant and the effect is given.
func (f *EventFilterFlags) FiltersByContent() bool {
	return f.Changes || len(f.Type) > 0 || f.Actor+f.Operation+f.Task != ""
}

// ParseQuery returns the query that the flags and the effect in the command's argument describe.
func (f *EventFilterFlags) ParseQuery(e *Env, s *LogSourceFlags, argument string) (*EventQuery, error) {
	choice, err := f.ParseChoice(e, s, argument, f.TenantName)
	if err != nil {
		return nil, err
	}
	q := &EventQuery{Choice: choice, Last: noLastPosition,
		Filter: replay.Filter{Actor: f.Actor, Operation: events.OperationName(f.Operation), Task: events.TaskID(f.Task), Changes: f.Changes}}
	if choice.RunID == "" { // otherwise the choice checks the tenant
		q.Tenant = events.Tenant(f.TenantName)
	}
	for _, name := range f.Type {
		if !slices.ContainsFunc(events.Types(), func(d events.Data) bool { return string(d.Type()) == name }) {
			return nil, clierr.Usage("--type: unknown event type "+Sanitize(name), "effectd schema --list")
		}
		q.Types = append(q.Types, events.Type(name))
	}
	zone, err := ParseZone(f.Timezone)
	if err != nil {
		return nil, err
	}
	if err := q.setStart(e, f.Since, zone); err != nil {
		return nil, err
	}
	if err := q.setEnd(e, f.Until, zone); err != nil {
		return nil, err
	}
	return q, q.checkNotEmpty()
}

// A Scan reports the progress of a long read of the log on standard error. It prints lines and no bar,
// because events are printed in between.
type Scan struct {
	env   *Env
	label string
	due   time.Time
	read  int64
}

const firstProgressDelay, progressInterval = time.Second, 5 * time.Second

// NewScan begins a scan.
func (e *Env) NewScan(label string) *Scan {
	return &Scan{env: e, label: label, due: e.Now().Add(firstProgressDelay)}
}

func (s *Scan) isDue() bool {
	now := s.env.Now()
	if now.Before(s.due) {
		return false
	}
	s.due = now.Add(progressInterval)
	return true
}

// Report records that `done` of `total` entries have been read.
func (s *Scan) Report(done, total uint64) {
	if done < total && s.isDue() {
		s.env.Note("%s: read %s of %s entries (%d%%)", s.label, words.Number(int64(done)), words.Number(int64(total)), done*100/total)
	}
}

// Reading returns a reader for searches, whose length is not known in advance.
func (s *Scan) Reading(log eventlog.Log) replay.ReadFunc {
	return func(from uint64, limit int) ([]events.Stored, error) {
		entries, err := log.Read(s.env.Ctx, from, limit)
		s.read += int64(len(entries))
		if len(entries) > 1 && s.read > longSearch && s.isDue() {
			s.env.Note("%s: searched %s entries for earlier events, now at entry %d", s.label, words.Number(s.read), from)
		}
		return entries, err
	}
}

// longSearch is the number of entries up to which a search is silent.
const longSearch = 1000
