package cli

import (
	"crypto/rand"
	"errors"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestUnboundedInputIsRejected(t *testing.T) {
	t.Parallel()
	_, err := (&Env{In: rand.Reader}).ReadJSON("payload", "-")
	if refusal := (*wire.Error)(nil); !errors.As(err, &refusal) || refusal.Code != wire.RecordTooLarge {
		t.Errorf("got %v", err)
	}
}
