package wire

// MarkStatus describes a mark, which is a record of how far the log has reached.
type MarkStatus struct {
	Name     string `json:"name"`          // anchor, backup, archive, feed or heads
	Node     string `json:"node,omitzero"` // set if the mark belongs to one node
	Location string `json:"location,omitzero"`
	// Seq is the last entry that the mark records. It is 0 if the mark is empty or unreadable.
	Seq   uint64 `json:"seq"`
	AgeMS int64  `json:"age_ms"` // the age of that entry
}
