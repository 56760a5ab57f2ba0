//go:build system || soak

package servicetest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// BenchmarkCustomerDay compares the rate of the healthy customers with and without the five troubled ones,
// from the first request to the last result. Run it like [BenchmarkBacklog]. EFFECTD_BENCH_EACH is the
// number of charges for each healthy customer (default 90, with which the day fits in the queue).
//
// The last ratio was 0.88.
func BenchmarkCustomerDay(b *testing.B) {
	tiertest.System(b)
	rounds := must(strconv.Atoi(cmp.Or(benchSetting("EACH"), "90")))(b)
	rates := map[string]float64{}
	for _, kind := range []string{"quiet", "troubled", "troubled", "quiet"} { // a steady drift of the machine cancels out
		d, l := newCustomerDay(b, oneSendEach), newMeasuredLedger(b)
		writeFile(b, filepath.Join(l.dataDir(0), "operations"), "charge.yaml", d.contract)
		l.startNodes()
		l.connect()
		d.producer = l.producer
		d.openTasks(l.run)
		began := time.Now()
		if kind == "troubled" {
			d.queueTroubles()
		}
		for range rounds {
			d.queueRound()
		}
		d.awaitHealthyWork()
		rate := float64(rounds*healthyCustomers) / time.Since(began).Seconds()
		l.print(fmt.Sprintf("%s: %.0f/s", kind, rate))
		rates[kind] += rate / 2
		if kind == "troubled" {
			d.checkTroubles()
		}
		l.killNodes()
	}
	b.ReportMetric(rates["quiet"], "quiet/s")
	b.ReportMetric(rates["troubled"]/rates["quiet"], "troubled-ratio")
}

// BenchmarkPacedResources compares a backlog of 1,000 paced resources with the same backlog without pacing,
// for memory, and with one of 100 paced resources, for the CPU time of a send. Both paced backlogs allow 500
// sends a second in total, because the cost of a send depends on how many share an entry. Run it like
// [BenchmarkBacklog]. These variables, prefixed with EFFECTD_BENCH_, change it:
//
//	EACH         the number of effects for each resource (default 200)
//	INTERLEAVED  if set, the resources are admitted in turns, and not one after the other
//
// With 1,000 paced resources, the peak memory was 0.96 of that without pacing, and a send took 1.45 times the CPU
// time that it takes with 100.
func BenchmarkPacedResources(b *testing.B) {
	tiertest.System(b)
	var fewCPU, ordinaryMiB float64 // zero if that part was not selected
	b.Run("few", func(b *testing.B) { _, fewCPU = measureResources(b, 100, "per_resource: {rate: 5/s}") })
	b.Run("ordinary", func(b *testing.B) { ordinaryMiB, _ = measureResources(b, 1000, "") })
	b.Run("many", func(b *testing.B) {
		peakMiB, cpu := measureResources(b, 1000, "per_resource: {rate: 30/m}")
		if fewCPU > 0 {
			b.ReportMetric(cpu/fewCPU, "cpu-ratio")
		}
		if ordinaryMiB > 0 {
			b.ReportMetric(peakMiB/ordinaryMiB, "memory-ratio")
		}
	})
}

// measureResources admits a backlog while its service is down, and then lets the node send a part of it.
func measureResources(b *testing.B, resources int, pacing string) (peakMiB, cpuPerSend float64) {
	each := must(strconv.Atoi(cmp.Or(benchSetting("EACH"), "200")))(b)
	k := newBacklog(b, resources*each, pacing)
	k.recipientOf = func(number int) string { return recipient(number / each) }
	if benchSetting("INTERLEAVED") != "" {
		k.recipientOf = func(number int) string { return recipient(number % resources) }
	}
	k.observe("admit", func() { k.submitRange("mail", 0, k.size, wire.WaitAdmitted) })
	k.observe("send", func() {
		pid := k.nodes[0].Process.Pid
		cpuBefore := readCPUSeconds(b, pid)
		k.mail.start()
		eventually(b, "the first send", k.mail.hasRequests)
		began, sent := time.Now(), 0
		eventually(b, "half as many sends as 100 resources have effects", func() bool {
			sent = k.size - k.countWaiting()
			return sent >= 50*each
		})
		cpuPerSend = (readCPUSeconds(b, pid) - cpuBefore) / float64(sent)
		k.report("sent/s", float64(sent)/time.Since(began).Seconds())
		k.report("cpu-ms/send", cpuPerSend*1000)
	})
	k.reportPeaks()
	return k.peaks["leader-MiB"], cpuPerSend
}
