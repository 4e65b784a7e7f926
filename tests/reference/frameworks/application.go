package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	mathrand "math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	writers    = 50
	sessionTTL = 300
	deadline   = 2 * time.Second
)

// ledger records the acknowledged writes, and the events of the watch.
type ledger struct {
	sync.Mutex
	written, watched map[int64]string // values by revision
	lastWrite        time.Time
	longestPause     time.Duration
	watchedRevision  atomic.Int64
}

// connect logs in with a password. Without a CA file, it does not use TLS.
func connect(endpoints, caFile string) *clientv3.Client {
	config := clientv3.Config{
		Endpoints: strings.Split(endpoints, ","), Username: "root", Password: "word", Logger: zap.NewNop(),
	}
	if caFile != "" {
		config.TLS = must(transport.TLSInfo{TrustedCAFile: caFile}.ClientConfig())
	}
	return must(clientv3.New(config))
}

// insist repeats a call whose connection a load balancer may close.
func insist[T any](call func() (T, error)) T {
	for {
		result, err := call()
		if status.Code(err) != codes.Unavailable {
			return must(result, err)
		}
	}
}

// fill writes values that cannot be compressed.
func fill(endpoint, caFile, megabytes string) {
	client, count := connect(endpoint, caFile), must(strconv.Atoi(megabytes))
	for megabyte := range count {
		var puts []clientv3.Op
		for key := range 100 {
			value := make([]byte, 10000)
			must(rand.Read(value))
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/data/%d/%d", megabyte, key), string(value)))
		}
		must(client.Txn(context.Background()).Then(puts...).Commit())
	}
}

// schedule is like time.Tick, but makes up for late ticks, so that a busy machine does not lower the rate.
func schedule(interval time.Duration) <-chan time.Time {
	ticks := make(chan time.Time)
	go func() {
		for due := time.Now(); ; due = due.Add(interval) {
			time.Sleep(time.Until(due))
			ticks <- due
		}
	}()
	return ticks
}

// write ignores failed writes, because their outcome is unknown.
func (l *ledger) write(running context.Context, client *clientv3.Client, ticks <-chan time.Time) {
	for range ticks {
		if running.Err() != nil {
			return
		}
		key, value := fmt.Sprint("/app/", mathrand.N(1000)), rand.Text()
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		response, err := client.Put(ctx, key, value)
		cancel()
		if err != nil {
			continue
		}
		l.Lock()
		if _, exists := l.written[response.Header.Revision]; exists {
			log.Fatal("two writes have revision ", response.Header.Revision)
		}
		l.written[response.Header.Revision] = value
		l.longestPause, l.lastWrite = max(l.longestPause, time.Since(l.lastWrite)), time.Now()
		l.Unlock()
	}
}

func (l *ledger) watch(responses clientv3.WatchChan) {
	for response := range responses {
		check(response.Err())
		for _, event := range response.Events {
			if event.Kv.ModRevision <= l.watchedRevision.Load() {
				log.Fatal("the watch went back to revision ", event.Kv.ModRevision)
			}
			l.Lock()
			l.watched[event.Kv.ModRevision] = string(event.Kv.Value)
			l.Unlock()
			l.watchedRevision.Store(event.Kv.ModRevision)
		}
	}
	log.Fatal("the watch has ended")
}

// writeUntilInput writes until the next line or the end of the input, and prints the longest time without an
// acknowledged write. It needs a client without streams, because clientv3 also logs in whenever it reopens one.
func (l *ledger) writeUntilInput(input *bufio.Scanner, client *clientv3.Client, perSecond int) {
	running, stop := context.WithCancel(context.Background())
	ticks := schedule(time.Second / time.Duration(perSecond))
	var group sync.WaitGroup
	l.lastWrite, l.longestPause = time.Now(), 0
	for range writers {
		group.Go(func() { l.write(running, client, ticks) })
	}
	fmt.Println("running")
	input.Scan()
	stop()
	group.Wait()
	fmt.Printf("%d writes, longest pause %.2f s\n", len(l.written), l.longestPause.Seconds())
}

// application writes, watches, holds a lock and waits for the same lock. Each line of input stops or restarts the
// writers. When the input ends, it checks that the watch has every write and that the lock has kept its holder.
func application(endpoint, caFile, writesPerSecond string) {
	// The streams use one member, because an etcd member that lags can reject a new token, which ends a watch.
	first, _, _ := strings.Cut(endpoint, ",")
	client, background := connect(first, caFile), context.Background()
	session := must(concurrency.NewSession(client, concurrency.WithTTL(sessionTTL)))
	holder := concurrency.NewMutex(session, "/lock")
	waiter := concurrency.NewMutex(must(concurrency.NewSession(client, concurrency.WithTTL(sessionTTL))), "/lock")
	check(holder.Lock(background))
	waited := make(chan error, 1)
	go func() { waited <- waiter.Lock(background) }()

	l := ledger{written: map[int64]string{}, watched: map[int64]string{}}
	go l.watch(client.Watch(background, "/app/", clientv3.WithPrefix(), clientv3.WithRev(holder.Header().Revision)))
	writer := connect(endpoint, caFile) // it keeps its token while the writers are stopped
	for input, more := bufio.NewScanner(os.Stdin), true; more; more = input.Scan() {
		l.writeUntilInput(input, writer, must(strconv.Atoi(writesPerSecond)))
	}

	last := insist(func() (*clientv3.PutResponse, error) { return client.Put(background, "/app/last", "") })
	for l.watchedRevision.Load() < last.Header.Revision {
		time.Sleep(10 * time.Millisecond)
	}
	for revision, value := range l.written {
		if l.watched[revision] != value {
			log.Fatal("the watch has missed revision ", revision)
		}
	}
	check(session.Ctx().Err())
	must(client.KeepAliveOnce(background, session.Lease()))
	if len(waited) > 0 || !insist(client.Txn(background).If(holder.IsOwner()).Commit).Succeeded {
		log.Fatal("the lock has not stayed with its holder")
	}
	insist(func() (*clientv3.DeleteResponse, error) { return client.Delete(background, holder.Key()) })
	check(<-waited)
}
