package offline

import (
	events "github.com/effectd/effectd/events"
)

type RetiredFork struct {
	Shared        uint64        `json:"shared"`
	Sends         int           `json:"sends"`
	Lists         []SentKeyList `json:"lists,omitzero"`
	KeysDiscarded bool          `json:"keys_discarded,omitzero"`
}

type SentKeyList struct {
	Operation events.OperationName `json:"operation"`
	File      string               `json:"file"`
	Keys      []string             `json:"keys"`
}
