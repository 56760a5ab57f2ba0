package display

import "github.com/effectd/effectd/events/wire"

// Node formats a node's name, version and role as a single line.
func Node(n wire.NodeStatus) string {
	if !n.Reporting {
		return n.Node + ", not reporting (stopped or unreachable)"
	}
	s := n.Node + ", " + n.Program + ", standby"
	if n.Leader {
		s = n.Node + ", " + n.Program + ", leader"
	}
	if !n.Ready {
		s += ", NOT READY"
	}
	return s
}
