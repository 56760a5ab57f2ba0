package wire

import (
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
)

// A Dimension is an attribute by which a report groups effects.
type Dimension string

// These are the dimensions by which a report can be grouped. Days and months are in the
// request's time zone.
const (
	ByDay       Dimension = "day"
	ByMonth     Dimension = "month"
	ByTask      Dimension = "task"
	ByOperation Dimension = "operation"
	ByPrincipal Dimension = "principal"
)

// MaxReportRows is the maximum and default number of rows in a page of a report.
const MaxReportRows = 5000

// A ReportRequest requests a spending report for the effects that were admitted in the interval
// [Since, Until), grouped by the dimensions in By.
type ReportRequest struct {
	Since       string        `json:"since,omitzero"`
	Until       string        `json:"until,omitzero"`
	By          []Dimension   `json:"by,omitempty"`
	TaskID      events.TaskID `json:"task_id,omitzero"` // includes the task's descendants
	Limit       int64         `json:"limit,omitzero"`
	Cursor      string        `json:"cursor,omitzero"`
	MinPosition string        `json:"min_position,omitzero"`
	// Timezone is the IANA name of the zone in which days and months begin. It also applies to a date
	// in Since or Until. The default is UTC.
	Timezone string `json:"timezone,omitzero"`
}

func (r *ReportRequest) check() *Error {
	for i, d := range r.By {
		if refusal := CheckOneOf("by", d, ByDay, ByMonth, ByTask, ByOperation, ByPrincipal); refusal != nil {
			return refusal
		}
		if slices.Contains(r.By[:i], d) {
			return FieldError(InvalidRequest, "by", "contains \""+string(d)+"\" more than once")
		}
	}
	if r.Limit < 0 || r.Limit > MaxReportRows {
		return FieldError(InvalidRequest, "limit", "must be an integer from 1 to "+strconv.Itoa(MaxReportRows))
	}
	return firstError(CheckOptionalTime("since", r.Since), CheckOptionalTime("until", r.Until),
		CheckOptionalID("task_id", r.TaskID), CheckPosition("min_position", r.MinPosition))
}

// A Spending is the total cost of a set of effects in one unit. As in a [Budget], the amounts
// saturate at [events.MaxAmount].
type Spending struct {
	Unit events.Unit `json:"unit"`
	// Count is the number of effects that hold a reservation or were charged in this unit.
	Count   int64 `json:"count"`
	Spent   int64 `json:"spent"`
	Held    int64 `json:"held"`    // reserved by unsettled effects
	Unknown int64 `json:"unknown"` // portion of Held for `unknown` effects
}

// Add adds the amounts in `other` to s.
func (s *Spending) Add(other Spending) {
	s.Count = min(s.Count+other.Count, events.MaxAmount)
	s.Spent = min(s.Spent+other.Spent, events.MaxAmount)
	s.Held = min(s.Held+other.Held, events.MaxAmount)
	s.Unknown = min(s.Unknown+other.Unknown, events.MaxAmount)
}

// A ReportRow contains the totals for one group and one unit. Only the requested dimensions are
// set.
type ReportRow struct {
	Day   string `json:"day,omitzero"`   // such as 2026-01-31
	Month string `json:"month,omitzero"` // such as 2026-01
	// TaskID is the task that the row summarizes. The row's totals include the task's descendants,
	// although each descendant also has its own row.
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	Parent    events.TaskID        `json:"parent,omitzero"` // absent for the report's topmost tasks
	Operation events.OperationName `json:"operation,omitzero"`
	Principal events.Principal     `json:"principal,omitzero"`
	Spending
}

// Label returns the row's value for dimension d, such as its day or its task ID.
func (r *ReportRow) Label(d Dimension) string {
	switch d {
	case ByDay:
		return r.Day
	case ByMonth:
		return r.Month
	case ByTask:
		return string(r.TaskID)
	case ByOperation:
		return string(r.Operation)
	case ByPrincipal:
		return string(r.Principal)
	}
	return ""
}

// A Currency specifies how to display a budget unit as money. An amount of n units is displayed as
// n / 10^Exponent in that currency.
type Currency struct {
	Code     string `json:"currency"`
	Exponent int    `json:"exponent"`
}

// Report is the reply to ledger.report.
type Report struct {
	// Items is ordered by the requested dimensions, and then by unit.
	Items []ReportRow `json:"items"`
	// Totals contains the totals across all pages, ordered by unit. Each effect is counted once.
	Totals []Spending `json:"totals"`
	// Units maps each unit to its currency, if the node knows the currency.
	Units map[events.Unit]Currency `json:"units,omitempty"`
	// Restricted lists the operations for which the policy may hide effects from the caller. Hidden
	// effects are not counted.
	Restricted []events.OperationName `json:"restricted,omitempty"`
	Cursor     string                 `json:"cursor,omitzero"`
	Position   events.Position        `json:"position"`
}

// ReadWholeReport calls readPage for every page of a report and concatenates the rows. The other
// fields come from the last page. On a busy ledger, later pages reflect a later log position.
func ReadWholeReport(r ReportRequest, readPage func(ReportRequest) (Report, error)) (Report, error) {
	var rows []ReportRow
	for {
		page, err := readPage(r)
		if err != nil {
			return Report{}, err
		}
		rows = append(rows, page.Items...)
		r.Cursor = page.Cursor
		if r.Cursor == "" {
			page.Items = rows
			return page, nil
		}
	}
}
