package audit

import (
	"maps"
	"slices"
)

// isWaiting reports whether only a claim or a settlement is due for the effect. The store keeps such
// records, so that a backlog costs little memory.
func (e *effectRecord) isWaiting() bool { return e.Stage == stageAdmitted && e.NotBefore == 0 }

func (e *effectRecord) isIdle() bool { return e.isFinished() || e.isWaiting() }

// eachOpenEffect calls f for every open effect, and possibly for finished effects. f may modify the record,
// but must not keep it. Only rare events need this, because it reads the whole backlog.
func (a *Audit) eachOpenEffect(f func(*effectRecord)) {
	for _, e := range a.effects.inMemory {
		f(e)
	}
	for _, id := range slices.Sorted(maps.Keys(a.effects.pending)) {
		if e := a.effects.load(id); e != nil {
			f(e)
			a.effects.save(id, e)
		}
	}
}
