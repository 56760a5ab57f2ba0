package holdreason

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lists the holds for which a user's effects wait.

const (
	// maxPageBytes keeps a page within the smallest max_payload that a node accepts.
	maxPageBytes = 512 << 10
	// listTimeout limits how long a standby waits for the leader's page.
	listTimeout = 5 * time.Second
)

// A HoldQuery selects a page of holds.
type HoldQuery struct {
	Caller    aggregate.Caller     `json:"caller"`
	Operation events.OperationName `json:"operation,omitzero"` // all if empty
	Cursor    string               `json:"cursor,omitzero"`
}

// ErrCursor is returned for a cursor that no page has had.
var ErrCursor = errors.New("is not the cursor of a page of holds")

// List returns a page of the holds for which effects wait that the caller may see. It fails rather
// than return too few.
func (h *Annotator) List(ctx context.Context, q HoldQuery) (*attention.HoldPage, error) {
	if h.HasWriter() {
		return h.listLocally(q)
	}
	if _, err := decodeCursor(q.Cursor); err != nil {
		return nil, err
	}
	leader, err := h.askLeader(ctx, heldEffectsQuery{Holds: &q}, listTimeout)
	if err != nil {
		return nil, fmt.Errorf("ask the leader: %w", err)
	}
	if leader.Holds == nil {
		return nil, errors.New("the leader cannot read the waiting effects")
	}
	return leader.Holds, nil
}

func decodeCursor(cursor string) (string, error) {
	key, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return "", ErrCursor
	}
	return string(key), nil
}

func (h *Annotator) listLocally(q HoldQuery) (*attention.HoldPage, error) {
	after, err := decodeCursor(q.Cursor)
	if err != nil {
		return nil, err
	}
	s := h.State().Reading()
	holds := h.countWaiting(s, q)
	page, size, last := &attention.HoldPage{}, 0, ""
	for _, key := range slices.Sorted(maps.Keys(holds)) {
		hold := *holds[key]
		page.Count(hold)
		switch {
		case key <= after:
		case size < maxPageBytes:
			page.Holds, size, last = append(page.Holds, hold), size+len(events.CanonicalOf(hold)), key
		case page.Cursor == "":
			page.Cursor = base64.RawURLEncoding.EncodeToString([]byte(last))
		}
	}
	return page, s.Unread()
}

// sortKey orders an operation's holds as versions, tasks and resources.
func sortKey(h wire.Hold) string {
	if h.Resource != "" {
		return fmt.Sprintf("%s\x00r%s\x00%020d", h.Operation, h.Resource, h.Version)
	}
	return fmt.Sprintf("%s\x00a%s\x00%020d", h.Operation, h.TaskID, h.Version)
}

// routeHolds are the holds of one route. Those of resources have normalized names.
type routeHolds struct {
	version   *wire.Hold
	tasks     map[events.TaskID]wire.Hold
	resources map[string]wire.Hold
}

func (h *Annotator) holdsOfRoute(s *aggregate.State, c aggregate.Cohort) *routeHolds {
	e := c.Effect
	found := &routeHolds{tasks: map[events.TaskID]wire.Hold{}, resources: map[string]wire.Hold{}}
	if s.IsHeld(e) { // its status is omitted, because the send may be another tenant's
		version := e.Prepared.Binding.OperationVersion
		oldest, _ := h.Dispatcher.HeldCohort(s, c)
		found.version = &wire.Hold{Operation: e.Operation(), Version: version, HeldBy: wire.HeldByFailing,
			Since: s.HoldOfVersion(e.Operation(), version).Since, Until: oldest.Until}
	}
	for _, hold := range h.ownHolds(e) {
		if hold.TaskID != "" {
			found.tasks[hold.TaskID] = hold
		} else {
			found.resources[hold.Resource] = hold
		}
	}
	return found
}

// countWaiting returns the holds for which the caller's unpaused effects wait, by their sort keys.
// An effect counts toward each hold that applies to it.
func (h *Annotator) countWaiting(s *aggregate.State, q HoldQuery) map[string]*wire.Hold {
	counted, routes := map[string]*wire.Hold{}, map[route]*routeHolds{}
	user, _ := s.User(q.Caller.Actor())
	s.EachCohort(func(c aggregate.Cohort) bool {
		e := c.Effect
		if e.Tenant != q.Caller.Tenant || q.Operation != "" && e.Operation() != q.Operation || e.IsCall() || s.PauseOf(e) != nil {
			return true
		}
		r := routeOf(e)
		if routes[r] == nil {
			routes[r] = h.holdsOfRoute(s, c)
		}
		holds := routes[r]
		ofTask, isTaskHeld := holds.tasks[e.TaskID()]
		if holds.version == nil && !isTaskHeld && len(holds.resources) == 0 {
			return true
		}
		add := func(hold wire.Hold, spelling string, effects int64) {
			if effects == 0 {
				return
			}
			key := sortKey(hold)
			if counted[key] == nil {
				hold.Resource = spelling
				counted[key] = &hold
			}
			counted[key].Effects += effects
		}
		visible := c.Count
		isAllVisible := s.Observable(user, r.operation, r.version, e.TaskID()) == policy.CoversAll
		if !isAllVisible || len(holds.resources) > 0 {
			resources := visibleResources(s, q.Caller, c, isAllVisible)
			visible = int64(len(resources))
			for _, resource := range resources {
				if hold, isHeld := holds.resources[operation.NormalizeKey(resource)]; isHeld {
					add(hold, resource, 1)
				}
			}
		}
		if holds.version != nil {
			add(*holds.version, "", visible)
		}
		if isTaskHeld {
			add(ofTask, "", visible)
		}
		return true
	})
	return counted
}

// visibleResources returns the resource of each effect of a cohort that the caller may see.
func visibleResources(s *aggregate.State, caller aggregate.Caller, c aggregate.Cohort, isAllVisible bool) (all []string) {
	if isAllVisible && !c.IsSingle() {
		for item := range s.Items(c) {
			all = append(all, item.Resource)
		}
		return all
	}
	for e := range s.Members(c) {
		if isAllVisible || s.MaySee(caller, e) {
			all = append(all, e.Prepared.Binding.Resource)
		}
	}
	return all
}
