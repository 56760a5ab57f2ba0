package events

// MarkForgotten records that an operator let a node continue without a backup or an archive that
// it could not read, and therefore could not compare with the log. Added in log format 4.
type MarkForgotten struct {
	Location string `json:"location"`
	Mark     string `json:"mark"` // "backup" or "archive"
	Node     string `json:"node"`
}

// Type implements [Data].
func (MarkForgotten) Type() Type { return TypeMarkForgotten }

func (MarkForgotten) isData() {}
