package orphan

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
)

func TestOnlyAClosedClientSocketWithDataIsListed(t *testing.T) {
	got := parseTable(`  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
0: 00000000:01BB 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 11
1: 0100007F:01BB 0200007F:9000 04 00000400:00000000 01:00000010 00000002 0 0 0
2: 0100007F:9001 0200007F:0050 04 00000001:00000000 01:00000010 00000002 0 0 0
3: 0100007F:9002 0200007F:0050 01 00000400:00000000 01:00000010 00000002 0 0 12
4: 0100007F:9003 0200007F:0050 04 00000002:00000000 01:00000010 00000002 0 0 0
`)
	if want := []string{"0100007F:9003 0200007F:0050"}; !slices.Equal(got, want) {
		t.Errorf("orphans = %q, want %q", got, want)
	}
}

func TestKernelReportsTheAgeOfAnOrphan(t *testing.T) {
	service, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	link := sockettest.StartLink(t, service.Addr().String())
	link.Lose()
	began := time.Now()
	conn, err := net.Dial("tcp", link.Address)
	if err != nil {
		t.Fatal(err)
	}
	conn.Write(make([]byte, sockettest.RequestSize))
	conn.Close()
	link.AwaitStuck(1)
	defer link.Restore()
	time.Sleep(2 * tickMargin)
	orphans, err := list()
	port := fmt.Sprintf(":%04X ", conn.LocalAddr().(*net.TCPAddr).Port)
	i := slices.IndexFunc(orphans, func(name string) bool { return strings.Contains(name, port) })
	if i < 0 {
		t.Fatalf("orphans = %q (%v), want one with the port %s", orphans, err, port)
	}
	if idle, age := readIdleTimes()[orphans[i]], time.Since(began); idle < tickMargin || idle > age+tickMargin {
		t.Errorf("idle time = %v, want between %v and %v", idle, tickMargin, age)
	}
}
