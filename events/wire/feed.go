package wire

// Feed is the status of the event feed, which publishes the log's events to subscribers.
type Feed struct {
	Epoch  string `json:"epoch,omitzero"`  // changes when the feed is rebuilt from the first event
	First  uint64 `json:"first"`           // number of the oldest retained event
	Last   uint64 `json:"last"`            // number of the newest event
	Behind uint64 `json:"behind"`          // number of log events not yet published
	Reason string `json:"reason,omitzero"` // why publishing has stalled
}
