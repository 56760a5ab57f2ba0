package client

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) {
	defer tiertest.Tune()()
	flag.Parse()
	// The examples need a node in the working directory. TestExamples in internal/nodetest runs them beside one.
	if _, err := os.Stat(dataDirName); err != nil {
		skip := flag.Lookup("test.skip").Value
		if err := skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")); err != nil {
			panic(err)
		}
	}
	m.Run()
}
