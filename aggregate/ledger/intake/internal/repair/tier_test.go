//go:build system || soak

package repair

import (
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) {
	defer tiertest.Tune()()
	m.Run()
}
