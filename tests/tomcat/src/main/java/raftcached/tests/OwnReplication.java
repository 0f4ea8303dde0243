package raftcached.tests;

import java.util.Map;
import org.apache.catalina.Context;
import org.apache.catalina.ha.session.BackupManager;
import org.apache.catalina.ha.session.DeltaManager;
import org.apache.catalina.ha.tcp.SimpleTcpCluster;
import org.apache.catalina.startup.Tomcat;
import org.apache.catalina.tribes.Channel;
import org.apache.catalina.tribes.group.GroupChannel;
import org.apache.catalina.tribes.membership.StaticMember;
import org.apache.catalina.tribes.membership.StaticMembershipService;
import org.apache.catalina.tribes.transport.ReceiverBase;

/**
 * Tomcat's own replication, for comparison: {@code manager} is {@code delta} (every Tomcat has
 * every session) or {@code backup} (each session is in two Tomcats).
 *
 * <p>{@code members} lists the replication ports of all Tomcats, {@code receiver} this Tomcat's. A
 * request is answered after the others have the change, as with raftcached.
 */
final class OwnReplication {
    private OwnReplication() {}

    static void configure(Tomcat tomcat, Context context, Map<String, String> options)
            throws Exception {
        int own = Integer.parseInt(options.get("receiver"));
        StaticMembershipService membership = new StaticMembershipService();
        membership.setLocalMember(member(own));
        for (String port : options.get("members").split(",")) {
            if (Integer.parseInt(port) != own) {
                membership.addStaticMember(member(Integer.parseInt(port)));
            }
        }
        GroupChannel channel = new GroupChannel();
        channel.setMembershipService(membership);
        ReceiverBase receiver = (ReceiverBase) channel.getChannelReceiver();
        receiver.setAddress("127.0.0.1");
        receiver.setPort(own);
        receiver.setAutoBind(0);

        SimpleTcpCluster cluster = new SimpleTcpCluster();
        cluster.setChannel(channel);
        boolean isDelta = options.get("manager").equals("delta");
        cluster.setManagerTemplate(isDelta ? new DeltaManager() : new BackupManager());
        cluster.setChannelSendOptions(
                Channel.SEND_OPTIONS_USE_ACK | Channel.SEND_OPTIONS_SYNCHRONIZED_ACK);
        tomcat.getEngine().setCluster(cluster);
        context.setDistributable(true);
    }

    private static StaticMember member(int port) throws Exception {
        StaticMember member = new StaticMember("127.0.0.1", port, 0);
        // The unique id consists of sixteen signed bytes.
        String digits = port / 10_000 + "," + port / 100 % 100 + "," + port % 100;
        member.setUniqueId("{" + digits + ",0,0,0,0,0,0,0,0,0,0,0,0,0}");
        return member;
    }
}
