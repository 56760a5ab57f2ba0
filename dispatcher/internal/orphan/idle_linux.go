package orphan

import (
	"encoding/binary"
	"fmt"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The sizes of inet_diag_req_v2 and inet_diag_msg, and the attribute that has a tcp_info. See sock_diag(7).
const (
	requestSize   = 56
	messageSize   = 72
	attributeInfo = 2
)

// readIdleTimes returns the time since each closing socket last received an acknowledgement. The handshake
// has one, so a socket is at least that old. The result is incomplete if the system forbids sock_diag.
func readIdleTimes() map[string]time.Duration {
	idle := map[string]time.Duration{}
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		for _, m := range dumpClosingSockets(family) {
			idle[nameOf(m)] = idleTimeOf(m[messageSize:])
		}
	}
	return idle
}

// dumpClosingSockets returns an inet_diag_msg with its attributes for each socket, up to the first error.
func dumpClosingSockets(family byte) (sockets [][]byte) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil
	}
	defer func() { _ = unix.Close(fd) }()
	request := make([]byte, unix.SizeofNlMsghdr+requestSize)
	binary.NativeEndian.PutUint32(request, unix.SizeofNlMsghdr+requestSize)
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := request[unix.SizeofNlMsghdr:]
	body[0], body[1], body[2] = family, unix.IPPROTO_TCP, 1<<(attributeInfo-1)
	binary.NativeEndian.PutUint32(body[4:], 1<<unix.BPF_TCP_FIN_WAIT1|1<<unix.BPF_TCP_CLOSING|1<<unix.BPF_TCP_LAST_ACK)
	if _, err := unix.Write(fd, request); err != nil {
		return nil
	}
	for { // the kernel queues each part before the previous call returns, so the read fails after the last one
		buffer := make([]byte, 32<<10)
		n, err := unix.Read(fd, buffer)
		if err != nil || n == 0 {
			return sockets
		}
		messages, _ := syscall.ParseNetlinkMessage(buffer[:n])
		for _, m := range messages {
			if m.Header.Type == unix.SOCK_DIAG_BY_FAMILY && len(m.Data) >= messageSize {
				sockets = append(sockets, m.Data)
			}
		}
	}
}

// nameOf formats the addresses of an inet_diag_msg as /proc/net/tcp does.
func nameOf(m []byte) string {
	format := func(address, port []byte) (text string) {
		if m[0] == unix.AF_INET {
			address = address[:4]
		}
		for ; len(address) > 0; address = address[4:] {
			text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(address))
		}
		return fmt.Sprintf("%s:%X", text, port)
	}
	return format(m[8:24], m[4:6]) + " " + format(m[24:40], m[6:8])
}

// idleTimeOf returns 0 if the attributes have no tcp_info.
func idleTimeOf(attributes []byte) time.Duration {
	const offset = unix.SizeofRtAttr + int(unsafe.Offsetof(unix.TCPInfo{}.Last_ack_recv))
	for len(attributes) >= offset+4 {
		size := int(binary.NativeEndian.Uint16(attributes))
		if binary.NativeEndian.Uint16(attributes[2:]) == attributeInfo && size >= offset+4 {
			return time.Duration(binary.NativeEndian.Uint32(attributes[offset:])) * time.Millisecond
		}
		padded := (max(size, unix.SizeofRtAttr) + 3) &^ 3
		attributes = attributes[min(padded, len(attributes)):]
	}
	return 0
}
