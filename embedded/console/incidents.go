package console

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An incident groups the current problems of one operation.
type incident struct {
	Operation  events.OperationName
	Failing    *monitor.Failure // set if the latest sends have all failed
	Stalled    []wire.Held      // admitted effects that are waiting for the service
	Unknown    effectGroup
	Causes     []*unknownCause   // largest first
	Exceptions []*exceptionGroup // largest first
	Ungrouped  int               // the calls whose exceptions were not read
	// HoldsOnlyResources is set if single resources or tasks are held, while the others are served.
	HoldsOnlyResources bool
}

// IsOngoing reports whether the service is still failing.
func (i *incident) IsOngoing() bool { return i.Failing != nil || len(i.Stalled) > 0 }

// An unknownCause groups an operation's unknown effects that have the same reason and status.
type unknownCause struct {
	effectGroup
	Reason events.Reason
	Status int64 // 0 if there was no response
	Latest *wire.Effect
	// Response is the stored response of the effect in Latest. It is nil if no response was stored,
	// or if the user may not read it.
	Response      *wire.Response
	Queryable     int
	Resubmittable int
	Acknowledged  int
}

// StatusText returns the status code, followed by its name if it is an HTTP error code.
func (c *unknownCause) StatusText() string {
	text := strconv.FormatInt(c.Status, 10)
	if c.Status >= 400 { // a lower number could be a process exit code
		text += " " + http.StatusText(int(c.Status))
	}
	return strings.TrimSpace(text)
}

// unknownResponseStatus returns the status of the response that left an effect unknown, or 0.
func unknownResponseStatus(x *wire.Effect) int64 {
	if x.Unknown == nil || x.Unknown.Evidence == nil {
		return 0
	}
	return x.Unknown.Evidence.Status
}

// failingOperations returns the operations whose recent sends have all failed.
func (v *userRequest) failingOperations() []monitor.Failure {
	if v.past != nil {
		return nil
	}
	return v.health().Failing
}

// maxResponsesPerPage limits the number of stored responses that are read to render one page.
const maxResponsesPerPage = 20

// collectIncidents returns an incident for each operation that needs attention, along with the
// combined totals of their unknown effects. Ongoing outages are listed first, followed by the
// operations that have the most unknown effects.
func (v *userRequest) collectIncidents(failing []monitor.Failure) (all []*incident, unknown effectGroup) {
	byName := map[events.OperationName]*incident{}
	of := func(name events.OperationName) *incident {
		if byName[name] == nil {
			byName[name] = &incident{Operation: name}
		}
		return byName[name]
	}
	for _, f := range failing {
		of(f.Operation).Failing = &f
	}
	for _, h := range v.stalledOperations() {
		i := of(h.Operation)
		i.Stalled = append(i.Stalled, h)
		i.HoldsOnlyResources = !v.state().HoldOf(h.Operation).InForce() && hasOnlyResourceHolds(i.Stalled)
	}
	v.forEachOpenEffect(wire.StateUnknown, func(x *wire.Effect) {
		if isToolError(x) {
			return
		}
		unknown.add(x)
		of(x.Operation).add(x, v.contractGuarantees(x))
		v.groupByException(of(x.Operation), x)
	})
	all = slices.SortedFunc(maps.Values(byName), func(a, b *incident) int {
		return cmp.Or(compareTrueFirst(a.IsOngoing(), b.IsOngoing()), b.Unknown.Count-a.Unknown.Count, cmp.Compare(a.Operation, b.Operation))
	})
	reads := 0
	for _, i := range all {
		slices.SortStableFunc(i.Causes, func(a, b *unknownCause) int { return b.Count - a.Count })
		slices.SortStableFunc(i.Exceptions, func(a, b *exceptionGroup) int { return b.Count - a.Count })
		shortenGroupNames(i.Exceptions)
		for _, c := range i.Causes {
			if c.Status != 0 && reads < maxResponsesPerPage {
				reads++
				c.Response = v.loadStoredResponse(c.Latest.EffectID)
			}
		}
	}
	return all, unknown
}

// hasOnlyResourceHolds judges the waits of an operation whose newest version is not held.
func hasOnlyResourceHolds(waits []wire.Held) (isHeld bool) {
	for _, h := range waits {
		if h.OlderVersion || h.HeldBy == wire.HeldByUnreachable || h.HeldBy == wire.HeldByCredential {
			return false
		}
		isHeld = isHeld || h.HeldBy == wire.HeldByFailing
	}
	return isHeld
}

func compareTrueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// add adds an unknown effect to the incident. Effects must be added from oldest to newest.
func (i *incident) add(x *wire.Effect, supports map[string]bool) {
	i.Unknown.add(x)
	n := slices.IndexFunc(i.Causes, func(c *unknownCause) bool {
		return c.Reason == x.Unknown.Reason && c.Status == unknownResponseStatus(x)
	})
	if n < 0 {
		n, i.Causes = len(i.Causes), append(i.Causes, &unknownCause{Reason: x.Unknown.Reason, Status: unknownResponseStatus(x)})
	}
	c := i.Causes[n]
	c.add(x)
	c.Latest = x
	if supports[guaranteeQuery] {
		c.Queryable++
	}
	if x.Resubmittable {
		c.Resubmittable++
	}
	if x.Acknowledged != nil {
		c.Acknowledged++
	}
}

// loadStoredResponse returns an effect's stored response. It returns nil if no response was stored
// or if the user is not allowed to read it.
func (v *userRequest) loadStoredResponse(id events.EffectID) *wire.Response {
	if v.past != nil || !v.canUseVerb(wire.EffectResponse) {
		return nil
	}
	kept, _ := call[*wire.Response](v, wire.EffectResponse, wire.ResponseRequest{EffectID: id})
	return kept
}

// stalledOperations returns the operations that have admitted effects waiting for the service to
// become available. It ignores effects that are only waiting because of a concurrency or rate
// limit, since such waits are normal and do not need attention.
func (v *userRequest) stalledOperations() (all []wire.Held) {
	if v.state().AdmittedCount() == 0 || v.past != nil {
		return nil
	}
	status, refusal := call[*wire.Status](v, wire.LedgerStatus, wire.EmptyRequest{})
	if refusal != nil {
		return nil // the cause is shown in the node's health status
	}
	for _, h := range status.Held {
		if slices.Contains([]wire.HeldBy{wire.HeldByUnreachable, wire.HeldByRetryAfter, wire.HeldByFailing, wire.HeldByCredential}, h.HeldBy) {
			all = append(all, h)
		}
	}
	return all
}
