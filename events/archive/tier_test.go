package archive

import (
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) {
	defer tiertest.Tune()()
	m.Run()
}
