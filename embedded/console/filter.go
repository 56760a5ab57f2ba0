package console

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/base/timezone"
	"github.com/effectd/effectd/events/wire"
)

// filterParams are the parameters that select the effects of a list, an export or a bulk action.
var filterParams = []string{"state", "outcome", "operation", "search", "field", "contradicted", "not_done", "attention", "cause", "absent", "task", "resource", "run", "principal", "subject",
	"approved_by", "min_cost", "min_unit", "token_id", "reason", "since", "until", "timezone"}

// parseFilter reads the list filter from a query string or form. The times in the result are
// absolute.
func (v *userRequest) parseFilter(q url.Values) (wire.ListRequest, *wire.Error) {
	get := func(name string) string { return strings.TrimSpace(strings.ToValidUTF8(q.Get(name), "\ufffd")) }
	r := wire.ListRequest{State: get("state"), Operation: events.OperationName(get("operation")), TaskID: events.TaskID(get("task")),
		Subtasks: get("task") != "", Search: get("search"), SearchFields: get("search") != "", Fields: parseFieldFilter(q["field"]),
		EffectFilter: wire.EffectFilter{RunID: events.RunID(get("run")), Resource: get("resource"), Outcome: events.Outcome(get("outcome")),
			Reason: events.Reason(get("reason")), Principal: events.Principal(get("principal")), Subject: get("subject"),
			TokenID: get("token_id"), Contradicted: get("contradicted") != "", NotDone: get("not_done") != "", Dropped: get("not_done") == "dropped",
			Attention: get("attention")+get("cause")+get("absent") != "", Cause: wire.AttentionCause(get("cause")), Absent: parseAbsent(get("absent"))}}
	if r.Attention && v.past != nil {
		return r, wire.NewError(wire.InvalidRequest, "what needs attention is known only for the present")
	}
	zone, refusal := parseZone(q)
	if refusal != nil {
		return r, refusal
	}
	for _, end := range []struct {
		name string
		text *string
	}{{"since", &r.Since}, {"until", &r.Until}} {
		var err error
		if *end.text, err = absoluteTime(get(end.name), v.clock().WallTime(v.now()), zone); err != nil {
			return r, wire.FieldError(wire.InvalidRequest, filterLabels[end.name], err.Error())
		}
	}
	r.ApprovedBy = events.Principal(strings.TrimPrefix(get("approved_by"), string(v.who.Tenant)+"/"))
	if text := get("min_cost"); text != "" {
		unit := events.Unit(get("min_unit"))
		n, err := v.units.Parse(unit, text)
		// The amount can name another unit, as on the command line.
		if unit == "" || err != nil {
			if named, amount, notNamed := v.units.Including(v.unitsOfOperations()...).ParseWithUnit(text); notNamed == nil || unit == "" {
				unit, n, err = named, amount, notNamed
			}
		}
		if err != nil {
			return r, wire.FieldError(wire.InvalidRequest, "Cost at least", err.Error())
		}
		r.MinCost = &events.Amounts{unit: n}
	}
	_, refusal = wire.Decode[wire.ListRequest](events.CanonicalOf(r))
	if refusal != nil && filterLabels[refusal.Field] != "" {
		refusal = wire.FieldError(refusal.Code, filterLabels[refusal.Field], refusal.Message)
	}
	return r, refusal
}

// filterLabels maps the members of a list request to the labels of the form's text fields.
var filterLabels = map[string]string{"since": "Requested since", "until": "Requested before", "approved_by": "Approved by", "principal": "Requested by",
	"subject": "On behalf of", "task_id": "Task", "run_id": "Run", "fields": "Exposed field", "token_id": "Token ID"}

// parseAbsent returns the value of [wire.EffectFilter.Absent] for a parameter.
func parseAbsent(text string) *bool {
	if text == "" {
		return nil
	}
	return new(text != "false")
}

// warnAboutMinutes tells how a bound such as 6m was read, because its author may have meant months.
func warnAboutMinutes(q url.Values) (warnings []string) {
	for _, name := range []string{"since", "until"} {
		if warning := duration.MinutesWarning(strings.TrimSpace(q.Get(name))); warning != "" {
			warnings = append(warnings, filterLabels[name]+": "+warning)
		}
	}
	return warnings
}

// explainEmptyList names the filters that probably caused an empty list.
func (v *userRequest) explainEmptyList(r wire.ListRequest) (causes []string) {
	since, _ := events.ParseTime(r.Since) // zero if the request has no such bound
	until, _ := events.ParseTime(r.Until)
	switch {
	case until != 0 && until <= since:
		causes = append(causes, "The period is empty, because it does not include the time in “Requested before”. For one whole day, enter the next day there.")
	case since > v.clock().WallTime(v.now()):
		causes = append(causes, "The period begins in the future.")
	}
	if t := v.state().Task(v.who.Tenant, r.TaskID); r.TaskID != "" && v.canUseVerb(wire.TaskGet) && (t == nil || !v.canSeeTask(t)) {
		causes = append(causes, "There is no task “"+string(r.TaskID)+"” that you may see.")
	}
	for _, name := range []events.Principal{r.Principal, r.ApprovedBy} {
		// A producer cannot list the users.
		if _, isKnown := v.state().User(events.ActorOf(v.who.Tenant, name)); name != "" && !isKnown && v.user.Role != events.RoleProducer {
			causes = append(causes, "There is no user “"+string(name)+"”.")
		}
	}
	if r.Outcome != "" && r.State != "" && r.State != string(wire.StateSettled) {
		causes = append(causes, "Only a settled effect has an outcome, so the state and the outcome exclude each other.")
	}
	if len(causes) == 0 && r.Resource != "" {
		causes = append(causes, "“Exact resource” matches only a whole resource. To match a part of one, use the search field.")
	}
	if r.HasFieldFilter() || r.SearchFields {
		causes = append(causes, "An exposed field matches only by its whole value, including its case.")
	}
	return causes
}

// parseZone returns the time zone that the "timezone" parameter names. The default is UTC.
func parseZone(q url.Values) (*time.Location, *wire.Error) {
	zone, err := timezone.Load(strings.TrimSpace(q.Get("timezone")))
	if err != nil {
		return time.UTC, wire.NewError(wire.InvalidRequest, err.Error())
	}
	return zone, nil
}

var (
	// A duration is a number that is followed by a unit. A log position has no unit.
	durationPattern  = regexp.MustCompile(`^[-+]?[0-9.]+ ?\pL`)
	localTimePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?)?$`)
)

// absoluteTime converts a duration before `now`, or a date or time in the given zone, to a UTC
// timestamp. Any other input is returned unchanged.
func absoluteTime(text string, now events.Instant, zone *time.Location) (string, error) {
	if durationPattern.MatchString(text) {
		d, err := duration.Parse(text)
		return now.Add(-d).String(), err
	}
	if !localTimePattern.MatchString(text) {
		return text, nil
	}
	const midnight = "2006-01-02 00:00:00"
	full := strings.Replace(text, "T", " ", 1) + midnight[min(len(text), len(midnight)):]
	at, err := time.ParseInLocation(time.DateTime, full, zone)
	if err != nil {
		return "", errors.New(text + " is not in the calendar")
	}
	if len(text) == len(time.DateOnly) { // a clock change can skip midnight
		day, _ := time.Parse(time.DateOnly, text)
		at = timezone.StartOfDay(day.Year(), day.Month(), day.Day(), zone)
	}
	return at.UTC().Format(time.RFC3339Nano), nil
}
