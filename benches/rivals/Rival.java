import com.hazelcast.config.Config;
import com.hazelcast.core.Hazelcast;
import java.util.Arrays;
import java.util.List;
import org.infinispan.configuration.cache.CacheMode;
import org.infinispan.configuration.cache.ConfigurationBuilder;
import org.infinispan.configuration.global.GlobalConfigurationBuilder;
import org.infinispan.manager.DefaultCacheManager;
import org.infinispan.remoting.transport.jgroups.JGroupsTransport;
import org.infinispan.server.memcached.MemcachedServer;
import org.infinispan.server.memcached.configuration.MemcachedProtocol;
import org.infinispan.server.memcached.configuration.MemcachedServerConfigurationBuilder;

/**
 * One member of a cluster that keeps two copies of every item and speaks memcached's text protocol.
 *
 * <p>Arguments: hazelcast or infinispan, its client port, the ports between members, its own first.
 * Says "ready" when all members know each other.
 */
public class Rival {
  public static void main(String[] args) throws Exception {
    int clientPort = Integer.parseInt(args[1]);
    List<Integer> members = Arrays.stream(args).skip(2).map(Integer::valueOf).toList();
    switch (args[0]) {
      case "hazelcast" -> hazelcast(members);
      case "infinispan" -> infinispan(clientPort, members);
      default -> throw new IllegalArgumentException(args[0]);
    }
    System.out.println("ready");
    Thread.currentThread().join();
  }

  /** Its members listen on one port for clients and each other: the one between members. */
  static void hazelcast(List<Integer> ports) throws Exception {
    var config = new Config();
    config.setProperty("hazelcast.phone.home.enabled", "false");
    config.setProperty("hazelcast.socket.bind.any", "false");
    config.getMapConfig("default").setBackupCount(1);
    var network = config.getNetworkConfig();
    network.setPort(ports.getFirst()).setPortAutoIncrement(false);
    network.getInterfaces().setEnabled(true).addInterface("127.0.0.1");
    network.getMemcacheProtocolConfig().setEnabled(true);
    var join = network.getJoin();
    join.getAutoDetectionConfig().setEnabled(false);
    join.getMulticastConfig().setEnabled(false);
    join.getTcpIpConfig().setEnabled(true);
    ports.forEach(port -> join.getTcpIpConfig().addMember("127.0.0.1:" + port));
    var member = Hazelcast.newHazelcastInstance(config);
    while (member.getCluster().getMembers().size() < ports.size()) Thread.sleep(50);
  }

  static void infinispan(int clientPort, List<Integer> members) throws Exception {
    var hosts = members.stream().map(port -> "127.0.0.1[" + port + "]").toList();
    // Infinispan 16 ignores a channel that is built in code, and then uses multicast.
    var stack = """
        <config>
          <TCP bind_addr="127.0.0.1" bind_port="%d" port_range="0" diag.enabled="false"/>
          <TCPPING initial_hosts="%s" port_range="0"/>
          <MERGE3/> <FD_SOCK2 bind_addr="127.0.0.1"/> <FD_ALL3/> <VERIFY_SUSPECT2/>
          <pbcast.NAKACK2/> <UNICAST3/> <pbcast.STABLE/> <pbcast.GMS join_timeout="2000"/>
          <UFC/> <MFC/> <FRAG4/>
        </config>
        """.formatted(members.getFirst(), String.join(",", hosts));
    var global = GlobalConfigurationBuilder.defaultClusteredBuilder();
    global.transport().addProperty(JGroupsTransport.CONFIGURATION_XML, stack);
    var manager = new DefaultCacheManager(global.build());
    var cache = new ConfigurationBuilder();
    cache.clustering().cacheMode(CacheMode.DIST_SYNC).hash().numOwners(2);
    cache.encoding().mediaType("application/octet-stream");
    manager.defineConfiguration("items", cache.build());
    manager.getCache("items");
    while (manager.getMembers().size() < members.size()) Thread.sleep(50);
    var server = new MemcachedServerConfigurationBuilder();
    server.host("127.0.0.1").port(clientPort).defaultCacheName("items").protocol(MemcachedProtocol.TEXT);
    new MemcachedServer().start(server.build(), manager);
  }
}
