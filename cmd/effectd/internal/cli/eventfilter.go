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
	Since      string   `placeholder:"TIME|1h" help:"Show only events at or after this time. A duration such as 1h means one hour ago."`
	Until      string   `placeholder:"TIME|1h" help:"Show only events before this time. A duration such as 1h means one hour ago."`
	Timezone   string   `placeholder:"ZONE" help:"Time zone for a date in --since and --until, such as Europe/Berlin (default: UTC)."`
	Actor      string   `placeholder:"NAME" help:"Filter by the user who caused the event, given as NAME or TENANT/NAME. It also matches the author that a change of rules, users or tokens states, which is not authenticated."`
	Type       []string `placeholder:"TYPE" help:"Filter by event type, such as settled or unknown."`
	Operation  string   `short:"o" placeholder:"NAME" help:"Filter by operation."`
	Task       string   `short:"t" placeholder:"ID" help:"Filter by task, without its subtasks."`
	TenantName string   `name:"tenant" placeholder:"NAME" help:"Filter by tenant."`
	Changes    bool     `help:"Show only what was not routine: rules, users, tokens, keys, tasks, pauses, operators' actions, starts and stops."`
}

// HasFilter reports whether any filter is given.
func (f *EventFilterFlags) HasFilter() bool {
	return f.Changes || len(f.Type) > 0 || f.Since+f.Until+f.Actor+f.Operation+f.Task+f.TenantName != ""
}

// ParseFilter returns the filter that the flags describe.
func (f *EventFilterFlags) ParseFilter(e *Env) (replay.Filter, error) {
	out := replay.Filter{Actor: f.Actor, Operation: events.OperationName(f.Operation), Task: events.TaskID(f.Task), Tenant: events.Tenant(f.TenantName),
		Changes: f.Changes}
	for _, t := range f.Type {
		if !slices.ContainsFunc(events.Types(), func(d events.Data) bool { return string(d.Type()) == t }) {
			return out, clierr.Usage("--type: unknown event type "+Sanitize(t), "effectd schema --list")
		}
		out.Types = append(out.Types, events.Type(t))
	}
	zone, err := ParseZone(f.Timezone)
	if err != nil {
		return out, err
	}
	if out.Since, err = e.parseBound("since", f.Since, zone); err != nil {
		return out, err
	}
	if out.Until, err = e.parseBound("until", f.Until, zone); err != nil {
		return out, err
	}
	if out.Until != 0 && out.Until <= out.Since {
		return out, clierr.Usage("the period is empty, because it does not include the time in --until", "for one whole day, give --until the next day")
	}
	return out, nil
}

// parseBound returns zero if text is empty.
func (e *Env) parseBound(flag, text string, zone *time.Location) (events.Instant, error) {
	e.WarnAboutMinutes(flag, text)
	exact, err := ParsePastTime(flag, text, e.Now(), zone)
	if err != nil || exact == "" {
		return 0, err
	}
	return events.ParseTime(exact)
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
		if s.read += int64(len(entries)); len(entries) > 1 && s.read > longSearch && s.isDue() {
			s.env.Note("%s: searched %s entries for earlier events, now at entry %d", s.label, words.Number(s.read), from)
		}
		return entries, err
	}
}

// longSearch is the number of entries up to which a search is silent.
const longSearch = 1000
