// clientv3 programs for tests/integration/partial. clients.py in that folder describes their output.

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/zeromicro/go-zero/core/logx"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const refusalText = "there is no connection available"

// requestTimeout has the default of etcdctl and of Quoral's libraries.
var requestTimeout = must(time.ParseDuration(cmp.Or(os.Getenv("REQUEST_TIMEOUT_S"), "5") + "s"))

// monotonic reads the clock that Python's time.monotonic uses.
func monotonic() float64 {
	var now unix.Timespec
	check(unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	return float64(now.Nano()) / 1e9
}

func report(kind string, began float64, revision int64, detail string) {
	fmt.Printf("%s %f %f %d %s\n", kind, began, monotonic(), revision, detail)
}

type attemptsKey struct{}

// attempts counts how often clientv3 has sent one request, and how often a member has turned it away.
type attempts struct {
	sent, refused int
	onFailure     func() // optional
}

// countAttempts runs inside clientv3's retry loop, and changes nothing.
func countAttempts(ctx context.Context, method string, request, response any, connection *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := invoke(ctx, method, request, response, connection, options...)
	if counts, ok := ctx.Value(attemptsKey{}).(*attempts); ok {
		counts.sent++
		if status.Code(err) == codes.Unavailable && status.Convert(err).Message() == refusalText {
			counts.refused++
		}
		if err != nil && counts.onFailure != nil {
			counts.onFailure()
		}
	}
	return err
}

func connectWithCertificate(endpoints, directory string) *clientv3.Client {
	logx.DisableStat() // go-zero is in the same binary, and would print statistics every minute
	files := transport.TLSInfo{
		TrustedCAFile: directory + "/ca.crt", CertFile: directory + "/client.crt", KeyFile: directory + "/client.key",
	}
	return must(clientv3.New(clientv3.Config{
		Endpoints: strings.Split(endpoints, ","), TLS: must(files.ClientConfig()), Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(countAttempts)},
	}))
}

// putAndGet writes a unique value, and then reads the key.
func putAndGet(writer, reader *clientv3.Client, key string) {
	value, counts, began, revision := rand.Text(), new(attempts), monotonic(), int64(0)
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	written, err := writer.Put(context.WithValue(ctx, attemptsKey{}, counts), key, value)
	if err == nil {
		revision = written.Header.Revision
	}
	report("put", began, revision, fmt.Sprintf("%s %d %d %q", value, counts.sent, counts.refused, fmt.Sprint(err)))
	began = monotonic()
	if found, err := reader.Get(ctx, key); err == nil {
		detail := ""
		for _, kv := range found.Kvs {
			detail = fmt.Sprintf("%s %d", kv.Value, kv.ModRevision)
		}
		report("get", began, found.Header.Revision, detail)
	}
}

// requests keeps its rate even while some requests hang. The gets have their own client, because they would otherwise
// take turns in the rotation, and change the share of puts that each member receives.
func requests(endpoints, directory, key, rate string) {
	writer, reader := connectWithCertificate(endpoints, directory), connectWithCertificate(endpoints, directory)
	for range time.Tick(time.Second / time.Duration(must(strconv.Atoi(rate)))) {
		go putAndGet(writer, reader, key)
	}
}

// ballast writes up to 1 MB per second that cannot be compressed.
func ballast(endpoints, directory string) {
	client, value := connectWithCertificate(endpoints, directory), make([]byte, 100000)
	for range time.Tick(100 * time.Millisecond) {
		must(rand.Read(value))
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		_, _ = client.Put(ctx, "/ballast", string(value)) // it may fail during an election
		cancel()
	}
}

// registerThrough keeps a key alive. clientv3 picks a member for each stream, so this tries until it is the given one.
func registerThrough(client *clientv3.Client, member uint64, key string, ttl int64) {
	ctx := context.Background()
	id := must(client.Grant(ctx, ttl)).ID
	for {
		leases := clientv3.NewLease(client)
		if first := <-must(leases.KeepAlive(ctx, id)); first != nil && first.MemberId == member {
			must(client.Put(ctx, key, "", clientv3.WithLease(id)))
			return
		}
		check(leases.Close())
	}
}

// watchThrough starts on the given member, requires a leader, and resumes whenever the watch ends.
func watchThrough(client *clientv3.Client, member uint64, prefix string) {
	ctx := clientv3.WithRequireLeader(context.Background())
	for next := int64(0); ; time.Sleep(100 * time.Millisecond) {
		watcher := clientv3.NewWatcher(client)
		for response := range watcher.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(next)) {
			if response.Err() != nil {
				report("ended", monotonic(), 0, response.Err().Error())
				break
			}
			if next == 0 && response.Header.MemberId != member {
				break
			}
			for _, event := range response.Events {
				report("watch", monotonic(), event.Kv.ModRevision, "")
				next = event.Kv.ModRevision + 1
			}
		}
		_ = watcher.Close() // it returns the error that ended the watch
	}
}

func streams(endpoints, directory, first, name, ttl string) {
	client := connectWithCertificate(endpoints, directory)
	member := must(client.Status(context.Background(), first)).Header.MemberId
	registerThrough(client, member, "/services/worker/"+name, int64(must(strconv.Atoi(ttl))))
	watchThrough(client, member, "/app/")
}
