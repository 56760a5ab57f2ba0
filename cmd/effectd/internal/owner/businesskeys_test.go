package owner

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
)

func TestEarlierVersionThatAvoidsConditionsIsReported(t *testing.T) {
	c := rehearsal.Contract(strings.Replace(rehearsal.Refund().Text, "version: 1", "version: 3", 1))
	warnings := datadir.VersionsToRetire(c, []datadir.Version{{Name: c.Name, Number: 1}, {Name: c.Name, Number: 2, Active: true}, datadir.VersionOf(c)})
	if len(warnings) != 1 || !strings.HasSuffix(warnings[0].Next, "effectd operation retire refund 2") {
		t.Errorf("got %+v, want one warning that says to retire version 2", warnings)
	}
}
