package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A subtree is a task together with all of its descendants. A nil subtree is empty.
type subtree struct {
	tenant events.Tenant
	root   events.TaskID
	state  *aggregate.State
	// tasks lists every task in the subtree, so that a list query can merge the indexes of those
	// tasks. It is nil if enumerating the subtree would be too expensive. In that case, the query
	// scans a different index instead.
	tasks  []events.TaskID
	inside map[events.TaskID]bool // cached results of the contains method
}

// These constants limit the cost of enumerating a subtree. Tasks are not indexed by parent, so
// finding a task's descendants requires a scan.
const (
	maxMergedTasks  = 64
	maxScannedTasks = maxScannedPerPage
)

// load initializes the subtree from s, which is the state that the current page of results is read
// from.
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
		scanned++
		if scanned > maxScannedTasks || len(t.tasks) > maxMergedTasks {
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
