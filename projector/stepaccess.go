package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// A stepAccess decides which steps of an index a reader may see, mostly without their records.
type stepAccess struct {
	snapshot
	reader   aggregate.Caller
	coverage map[stepKind]policy.Coverage
	records  int // number of records that were read to check the reader's access
}

func newStepAccess(s snapshot, reader aggregate.Caller) stepAccess {
	return stepAccess{snapshot: s, reader: reader, coverage: map[stepKind]policy.Coverage{}}
}

// A stepKind contains everything about a step, apart from its request, that decides who may see it.
type stepKind struct {
	principal events.Principal
	userID    string
	operation events.OperationName
	version   int64
}

// isVisible reports whether the reader is known to be allowed to see a step.
func (x *stepAccess) isVisible(n *aggregate.NotDone, id []byte) bool {
	if coverage := x.coverageOf(n); coverage != policy.CoversSome {
		return coverage == policy.CoversAll
	}
	x.records++
	return x.records <= maxSurveyedRecords && x.state.MaySee(x.reader, x.state.Effect(events.EffectID(id)))
}

// coverageOf returns which of the steps that are like n the reader may see.
func (x *stepAccess) coverageOf(n *aggregate.NotDone) policy.Coverage {
	kind := stepKind{n.Principal, n.UserID, n.Operation, n.Version}
	coverage, known := x.coverage[kind]
	if !known {
		coverage = x.state.NotDoneCoverage(x.reader, n)
		x.coverage[kind] = coverage
	}
	return coverage
}
