package effecttest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
)

func TestMain(m *testing.M) { testnode.Main(m) }
