// Programs that use other frameworks' own libraries, for the integration tests. None of them
// knows anything about Quoral. They are one binary, because linking takes longer than anything else in them.
//
//	frameworks go-zero CONFIG.yaml           a go-zero RPC service
//	frameworks register ETCD TARGET NAME     a gRPC server that registers through naming/endpoints
//	frameworks serve                         the same server, without a registration
//	frameworks call ADDRESS                  calls one server and prints its answer
//	frameworks resolve ETCD TARGET           calls through etcd's gRPC resolver, once for each line of input
//	frameworks fill ETCD CA MEGABYTES        writes random values
//	frameworks application ETCD CA RATE      a clientv3 program that must survive a migration
//	frameworks requests ETCD TLS KEY RATE    puts and gets with clientv3; TLS is a directory of certificates
//	frameworks streams ETCD TLS URL NAME TTL a lease and a watch that start on the member at URL
//	frameworks ballast ETCD TLS              writes large values at a steady rate
//	frameworks calls ETCD TLS ABSENT         makes each kind of unary call when a line of input arrives
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/zeromicro/go-zero/core/conf"
	"github.com/zeromicro/go-zero/zrpc"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const method = "/example.User/Where"

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// addService does what generated code would do for a service with one method, which returns the server's address.
func addService(server *grpc.Server, address string) {
	where := func(context.Context, any) (any, error) { return wrapperspb.String(address), nil }
	handler := func(_ any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		request := new(emptypb.Empty)
		if err := decode(request); err != nil {
			return nil, err
		}
		if next == nil {
			return where(ctx, request)
		}
		return next(ctx, request, &grpc.UnaryServerInfo{FullMethod: method}, where)
	}
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "example.User",
		Methods:     []grpc.MethodDesc{{MethodName: "Where", Handler: handler}},
	}, nil)
}

// goZero is the main function of an ordinary go-zero RPC service. The framework registers and deregisters it.
func goZero(path string) {
	var config zrpc.RpcServerConf
	conf.MustLoad(path, &config)
	server := zrpc.MustNewServer(config, func(server *grpc.Server) { addService(server, config.ListenOn) })
	defer server.Stop()
	server.Start()
}

// serve starts a server on a free port and returns its address.
func serve() string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer()
	addService(server, listener.Addr().String())
	go server.Serve(listener)
	return listener.Addr().String()
}

func printAndWaitForSignal(address string) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	fmt.Println(address)
	<-ctx.Done()
}

func register(etcd, target, name string) {
	ctx := context.Background()
	client := must(clientv3.NewFromURL(etcd))
	manager := must(endpoints.NewManager(client, target))
	endpoint := endpoints.Endpoint{Addr: serve(), Metadata: map[string]any{"zone": "a", "version": 2}}
	lease := must(client.Grant(ctx, 600))
	check(manager.AddEndpoint(ctx, target+"/"+name, endpoint, clientv3.WithLease(lease.ID)))
	printAndWaitForSignal(endpoint.Addr)
	check(manager.DeleteEndpoint(ctx, target+"/"+name))
}

func dial(target string, options ...grpc.DialOption) *grpc.ClientConn {
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	return must(grpc.NewClient(target, options...))
}

func call(connection *grpc.ClientConn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	answer := new(wrapperspb.StringValue)
	if err := connection.Invoke(ctx, method, new(emptypb.Empty), answer, grpc.WaitForReady(true)); err != nil {
		fmt.Println(err)
	} else {
		fmt.Println(answer.Value)
	}
}

func resolve(etcd, target string) {
	builder := must(resolver.NewBuilder(must(clientv3.NewFromURL(etcd))))
	connection := dial(target, grpc.WithResolvers(builder),
		grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy":"round_robin"}`))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		call(connection)
	}
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "go-zero":
		goZero(args[1])
	case len(args) == 4 && args[0] == "register":
		register(args[1], args[2], args[3])
	case len(args) == 1 && args[0] == "serve":
		printAndWaitForSignal(serve())
	case len(args) == 2 && args[0] == "call":
		call(dial("passthrough:///" + args[1]))
	case len(args) == 3 && args[0] == "resolve":
		resolve(args[1], args[2])
	case len(args) == 4 && args[0] == "fill":
		fill(args[1], args[2], args[3])
	case len(args) == 4 && args[0] == "application":
		application(args[1], args[2], args[3])
	case len(args) == 5 && args[0] == "requests":
		requests(args[1], args[2], args[3], args[4])
	case len(args) == 6 && args[0] == "streams":
		streams(args[1], args[2], args[3], args[4], args[5])
	case len(args) == 3 && args[0] == "ballast":
		ballast(args[1], args[2])
	case len(args) == 4 && args[0] == "calls":
		calls(args[1], args[2], args[3])
	default:
		log.Fatal("unknown arguments; see the top of tests/reference/frameworks/main.go")
	}
}
