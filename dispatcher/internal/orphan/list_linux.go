package orphan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
)

// list returns the orphaned sockets of this network namespace that have unacknowledged data. It names
// each by its two addresses.
func list() ([]string, error) {
	v4, err := os.ReadFile("/proc/self/net/tcp")
	v6, err6 := os.ReadFile("/proc/self/net/tcp6")
	if err == nil && !errors.Is(err6, fs.ErrNotExist) { // IPv6 can be disabled
		err = err6
	}
	if err != nil {
		return nil, fmt.Errorf("cannot tell whether the kernel can still deliver a request of the program: %w", err)
	}
	return parseTable(string(v4) + string(v6)), nil
}

// parseTable reads the format of /proc/net/tcp. It omits the connections that a server has accepted,
// because they carry responses.
func parseTable(table string) (orphans []string) {
	const stateListen = "0A"
	listening := map[string]bool{}
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 10 {
			continue
		}
		local, remote, state, inode := fields[1], fields[2], fields[3], fields[9]
		sendQueue, _, _ := strings.Cut(fields[4], ":")
		unacknowledged, _ := strconv.ParseUint(sendQueue, 16, 32) // 0 for the heading
		switch {
		case state == stateListen:
			listening[local] = true
		case inode == "0" && unacknowledged > 1: // the FIN counts as one byte
			orphans = append(orphans, local+" "+remote)
		}
	}
	return slices.DeleteFunc(orphans, func(name string) bool {
		local, _, _ := strings.Cut(name, " ")
		host, port, _ := strings.Cut(local, ":")
		return listening[local] || listening[strings.Repeat("0", len(host))+":"+port]
	})
}
