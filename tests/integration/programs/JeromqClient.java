// The same as czmq_client.c with JeroMQ, whose CURVE shares no code with libzmq's.
import java.nio.ByteBuffer;
import org.zeromq.SocketType;
import org.zeromq.ZContext;
import org.zeromq.ZMQ;
import org.zeromq.ZMsg;

public class JeromqClient {
    static final int HELLO = 1, CALL = 2, END = 1, WELCOME = 0x81, DONE = 0x83;

    static ZMQ.Socket connect(ZContext context, SocketType type, String endpoint, String[] arguments) {
        ZMQ.Socket socket = context.createSocket(type);
        socket.setCurvePublicKey(arguments[2].getBytes());
        socket.setCurveSecretKey(arguments[3].getBytes());
        socket.setCurveServerKey(arguments[4].getBytes());
        socket.connect(endpoint);
        return socket;
    }

    static byte[] header(int command, int flags, int argument) {
        return ByteBuffer.allocate(28).put(new byte[] {'Q', 'L', 1, (byte) command, (byte) flags, 0, 0, 0})
            .putLong(1).putInt(argument).array();
    }

    static void expect(ZMQ.Socket dealer, int command) {
        if (ZMsg.recvMsg(dealer).getFirst().getData()[3] != (byte) command) {
            throw new IllegalStateException("expected command " + command);
        }
    }

    public static void main(String[] arguments) {
        try (ZContext context = new ZContext()) {
            ZMQ.Socket dealer = connect(context, SocketType.DEALER, arguments[0], arguments);
            ZMQ.Socket subscriber = connect(context, SocketType.SUB, arguments[1], arguments);
            subscriber.subscribe("W/app/*");
            ZMsg.recvMsg(subscriber); // the state
            dealer.send(header(HELLO, 0, 60000));
            expect(dealer, WELCOME);
            dealer.sendMore(header(CALL, END, 0));
            dealer.sendMore("etcdserverpb.KV/Put");
            dealer.send("\n\6/app/k\22\6jeromq");
            expect(dealer, DONE);
            ZMsg message = ZMsg.recvMsg(subscriber);
            while (message.size() < 7) {
                message = ZMsg.recvMsg(subscriber);
            }
            System.out.println("put " + message.getLast().getString(ZMQ.CHARSET));
        }
    }
}
