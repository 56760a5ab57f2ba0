package cli

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/wire"
)

func TestHintFollowsCause(t *testing.T) {
	t.Parallel()
	for refusal, want := range map[*wire.Error]string{
		{DueTo: wire.CauseArchive}: "#archiving",
		{DueTo: wire.CauseNewer}:   clierr.StartNewer,
	} {
		if got := new(Env).newSubject(refusal, nil).adviceForError(refusal); !strings.Contains(got, want) {
			t.Errorf("hint for %+v = %q, want %q in it", *refusal, got, want)
		}
	}
}
