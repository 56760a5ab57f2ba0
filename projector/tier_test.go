package projector

import (
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) {
	tiertest.Rapid(tiertest.Pick(10, 30, 100))
	defer tiertest.TuneUnlessBenchmarking()()
	m.Run()
}
