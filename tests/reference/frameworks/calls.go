// Makes each kind of unary clientv3 call with each kind of deadline, for tests/integration/partial/outages.py.

package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// copies is the number of calls that a client makes at once, so that its rotation sends one to each member.
const copies = 3

var deadlines = map[string]time.Duration{"short": 5 * time.Second, "long": 10 * time.Minute, "none": 0}

// rpc has its own key and lease. The keys under /old/ exist before the call, and those under /new/ do not.
type rpc struct {
	*clientv3.Client
	ctx        context.Context
	name, user string
	lease      clientv3.LeaseID
}

func errorOf[T any](_ T, err error) error { return err }

// invoke calls the lock or election service, whose generated code is in etcd's server module. Each of these requests
// has a name or key in field 1, and a lease in field 2 if it needs one.
func (c rpc) invoke(method, key string) error {
	fields := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	fields = protowire.AppendVarint(protowire.AppendTag(fields, 2, protowire.VarintType), uint64(c.lease))
	request := new(emptypb.Empty)
	request.ProtoReflect().SetUnknown(fields)
	return c.ActiveConnection().Invoke(c.ctx, method, request, new(emptypb.Empty), grpc.WaitForReady(true))
}

func (c rpc) put() error { return errorOf(c.Put(c.ctx, "/new/"+c.name, "")) }
func (c rpc) get() error { return errorOf(c.Get(c.ctx, "/old/"+c.name)) }

func (c rpc) requiringLeader() rpc {
	c.ctx = clientv3.WithRequireLeader(c.ctx)
	return c
}

func (c rpc) delete() error {
	response, err := c.Delete(c.ctx, "/old/"+c.name)
	if err == nil && response.Deleted != 1 {
		return errors.New("applied twice")
	}
	return err
}

func (c rpc) txn(operation clientv3.Op) error {
	exists := clientv3.Compare(clientv3.Version("/old/"+c.name), ">", 0)
	return errorOf(c.Txn(c.ctx).If(exists).Then(operation).Commit())
}

var kinds = map[string]func(rpc) error{
	"put":           rpc.put,
	"get":           rpc.get,
	"delete":        rpc.delete,
	"hasleader-put": func(c rpc) error { return c.requiringLeader().put() },
	"hasleader-get": func(c rpc) error { return c.requiringLeader().get() },
	"txn":           func(c rpc) error { return c.txn(clientv3.OpPut("/new/"+c.name, "")) },
	"read-only-txn": func(c rpc) error { return c.txn(clientv3.OpGet("/old/" + c.name)) },
	"local-get":     func(c rpc) error { return errorOf(c.Get(c.ctx, "/old/"+c.name, clientv3.WithSerializable())) },
	"grant":         func(c rpc) error { return errorOf(c.Grant(c.ctx, 3600)) },
	"revoke":        func(c rpc) error { return errorOf(c.Revoke(c.ctx, c.lease)) },
	"time-to-live":  func(c rpc) error { return errorOf(c.TimeToLive(c.ctx, c.lease)) },
	"keepalive":     func(c rpc) error { return errorOf(c.KeepAliveOnce(c.ctx, c.lease)) },
	"member-list":   func(c rpc) error { return errorOf(c.MemberList(c.ctx)) },
	"alarm-list":    func(c rpc) error { return errorOf(c.AlarmList(c.ctx)) },
	"role-list":     func(c rpc) error { return errorOf(c.RoleList(c.ctx)) },
	"login":         func(c rpc) error { return errorOf(c.Authenticate(c.ctx, c.user, "password")) },
	"lock":          func(c rpc) error { return c.invoke("/v3lockpb.Lock/Lock", "/new/"+c.name) },
	"unlock":        func(c rpc) error { return c.invoke("/v3lockpb.Lock/Unlock", "/old/"+c.name) },
	"campaign":      func(c rpc) error { return c.invoke("/v3electionpb.Election/Campaign", "/new/"+c.name) },
}

// testCase is one combination of endpoints, deadline and kind. It has its own client, and thus its own rotation.
type testCase struct {
	client                    *clientv3.Client
	endpoints, deadline, kind string
	calls                     [copies]rpc
}

func (t *testCase) String() string { return t.endpoints + " " + t.deadline + " " + t.kind }

// awaitMembers returns when the client has had responses from that many members.
func (t *testCase) awaitMembers(count int) {
	for seen := map[uint64]bool{}; len(seen) < count; time.Sleep(20 * time.Millisecond) {
		seen[must(t.client.Get(context.Background(), "/", clientv3.WithSerializable())).Header.MemberId] = true
	}
}

func (t *testCase) prepare(healthy *clientv3.Client) {
	ctx := context.Background()
	for i := range t.calls {
		t.calls[i] = rpc{Client: t.client, name: rand.Text(), user: t.deadline, lease: must(healthy.Grant(ctx, 3600)).ID}
		must(healthy.Put(ctx, "/old/"+t.calls[i].name, ""))
	}
}

func (t *testCase) run(c rpc) {
	began, succeeded := monotonic(), int64(0)
	counts := &attempts{onFailure: func() { report("attempt", began, 0, t.String()) }}
	c.ctx = context.WithValue(context.Background(), attemptsKey{}, counts)
	if timeout := deadlines[t.deadline]; timeout > 0 {
		var cancel context.CancelFunc
		c.ctx, cancel = context.WithTimeout(c.ctx, timeout)
		defer cancel()
	}
	err := kinds[t.kind](c)
	if err == nil {
		succeeded = 1
	}
	report("call", began, succeeded, fmt.Sprintf("%s %s %d %q", t, c.name, counts.sent, fmt.Sprint(err)))
}

func (t *testCase) begin() {
	for _, c := range t.calls {
		go t.run(c)
	}
}

// calls prepares its cases through the last endpoint. The clients with one endpoint use the first, and `absent` is 1 if
// that member accepts no clients. The first line of input begins all cases, and each further line repeats one.
func calls(endpoints, directory, absent string) {
	urls := strings.Split(endpoints, ",")
	healthy, cases := connectWithCertificate(urls[len(urls)-1], directory), map[string]*testCase{}
	var preparing sync.WaitGroup
	for label, known := range map[string][]string{"one": urls[:1], "all": urls} {
		for deadline := range deadlines {
			for kind := range kinds {
				t := &testCase{endpoints: label, deadline: deadline, kind: kind}
				t.client, cases[t.String()] = connectWithCertificate(strings.Join(known, ","), directory), t
				preparing.Go(func() {
					t.awaitMembers(len(known) - must(strconv.Atoi(absent)))
					t.prepare(healthy)
				})
			}
		}
	}
	preparing.Wait()
	for name := range cases {
		report("prepared", monotonic(), int64(len(cases)), name)
	}
	input := bufio.NewScanner(os.Stdin)
	input.Scan()
	for _, t := range cases {
		t.begin()
	}
	for input.Scan() {
		cases[input.Text()].prepare(healthy)
		cases[input.Text()].begin()
	}
}
