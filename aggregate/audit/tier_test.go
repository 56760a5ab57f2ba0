package audit_test

import (
	"runtime/debug"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func init() {
	tiertest.Rapid(tiertest.Pick(12, 50, 500))
	debug.SetGCPercent(600) // the random walks allocate much and keep little
}
