package owner

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
)

func TestOpenVersionThatHidesTheKeyIsReported(t *testing.T) {
	c := rehearsal.Contract(rehearsal.Bill(5).Text + "also_accept: [1, 2]\n")
	hiding := func(number int64, isActive bool) datadir.Version {
		return datadir.Version{Name: c.Name, Number: number, Active: isActive, Exposes: []string{}}
	}
	warnings := datadir.VersionsToRetire(c, []datadir.Version{hiding(1, false), hiding(2, true), hiding(3, true), datadir.VersionOf(c)})
	if len(warnings) != 1 || !strings.HasSuffix(warnings[0].Next, "effectd operation retire bill 2") {
		t.Errorf("got %+v, want one warning that says to retire version 2", warnings)
	}
}
