package audit

import (
	"maps"
	"slices"
)

// isWaiting reports whether only a claim or a settlement is due for the effect. The store keeps such
// records, so that a backlog costs little memory.
func (e *effectRecord) isWaiting() bool { return e.Stage == stageAdmitted && e.NotBefore == 0 }

func (e *effectRecord) isIdle() bool { return e.isFinished() || e.isWaiting() }

// eachOpenEffect calls f for all effects in memory and all evicted waiting effects, which together include every open
// effect. f may modify the record, but must not retain it. The scan reads the whole backlog, so only rare events use it.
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
