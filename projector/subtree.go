package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A subtree is a task and its descendants. A nil subtree contains no task.
type subtree struct {
	tenant events.Tenant
	root   events.TaskID
	state  *aggregate.State
	// tasks lists every task in the subtree, so that a list query can merge the per-task indexes.
	// The slice is nil if enumerating the subtree would be too expensive, in which case the query
	// scans a different index.
	tasks  []events.TaskID
	inside map[events.TaskID]bool // cached results of the contains method
}

// Limits on enumerating a subtree, which requires a scan because tasks are not indexed by parent.
const (
	maxMergedTasks  = 64
	maxScannedTasks = pageScan
)

// load binds the subtree to the state that a page is read from.
func (t *subtree) load(s *aggregate.State) {
	if t == nil {
		return
	}
	t.state, t.tasks, t.inside = s, []events.TaskID{t.root}, map[events.TaskID]bool{t.root: true}
	scanned := 0
	s.TasksAfter(t.tenant, "", func(task *aggregate.Task) bool {
		if task.Parent != "" && t.contains(task.Parent) {
			t.tasks = append(t.tasks, task.ID)
		}
		if scanned++; scanned > maxScannedTasks || len(t.tasks) > maxMergedTasks {
			t.tasks = nil
		}
		return t.tasks != nil
	})
}

func (t *subtree) contains(id events.TaskID) bool {
	if t == nil {
		return false
	}
	inside, known := t.inside[id]
	if !known {
		task := t.state.Task(t.tenant, id)
		inside = task != nil && task.Parent != "" && t.contains(task.Parent)
		t.inside[id] = inside
	}
	return inside
}
