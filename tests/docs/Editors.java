import org.openapitools.client.ApiClient;
import org.openapitools.client.api.LookupApi;
import org.openapitools.client.model.*;

public class Editors {
  public static void main(String[] args) throws Exception {
    var client = new ApiClient();
    client.updateBaseUri("http://localhost:3476");
    client.setRequestInterceptor(call -> call.header("Authorization", "Bearer " + System.getenv("RINGWARD_TOKEN")));
    var request = new PermissionLookupSubjectRequest()
        .metadata(new PermissionLookupSubjectRequestMetadata().depth(20))
        .entity(new Entity().type("document").id("plan"))
        .permission("edit")
        .subjectReference(new RelationReference().type("user"));
    System.out.println(new LookupApi(client).lookupSubjects("t1", request).getSubjectIds());
  }
}
