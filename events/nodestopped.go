package events

// NodeStopped records that a node shut down cleanly, after its last send. A node that crashed has no such
// event, and neither has one that could not write to the log when it stopped. Added in log format 7.
type NodeStopped struct {
	Node   string      `json:"node"`
	Writer Incarnation `json:"writer"` // as in the node's latest [LedgerOpened]
}

// Type implements [Data].
func (NodeStopped) Type() Type { return TypeNodeStopped }

func (NodeStopped) isData() {}
