package wire

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"reflect"

	"github.com/effectd/effectd/events"
)

// Open decodes the item's event.
func (h HistoryItem) Open() (events.Event, error) {
	var stored struct {
		events.Event
		Data jsontext.Value `json:"data"`
	}
	if err := json.Unmarshal(h.Event, &stored); err != nil {
		return events.Event{}, err
	}
	ev := stored.Event
	for _, d := range events.Types() {
		if d.Type() != ev.Type {
			continue
		}
		data := reflect.New(reflect.TypeOf(d))
		if err := json.Unmarshal(stored.Data, data.Interface()); err != nil {
			return events.Event{}, err
		}
		ev.Data = data.Elem().Interface().(events.Data)
		return ev, nil
	}
	return events.Event{}, fmt.Errorf("unknown event type; this program was built with an older version of effectd than the " +
		"ledger is running")
}
