package words

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestDeletedPayloadIsNotCalledErased(t *testing.T) {
	var u Units
	got := u.Event(&events.Event{Data: events.PayloadShredded{By: "main/operator", AlreadyDeleted: true}})
	if !strings.HasPrefix(got, "responses erased") || !strings.Contains(got, "may remain") {
		t.Errorf("event = %q, want that only the responses are erased, and that the payload may remain", got)
	}
}
